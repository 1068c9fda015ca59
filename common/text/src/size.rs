//! Sizes in bytes: `64Mi`, `64 MiB`, `64MB`, `1.5G`, `1e9`, or a number alone.

use crate::{ValueError, plain_letters};

/// Decimal digits of a number at most: more would not fit into the arithmetic below.
const DIGITS_MAX: usize = 24;
/// Powers of ten that an exponent may ask for.
const EXPONENT_MAX: u32 = 18;

/// Units and their powers of two.
const BINARY: [(&str, u32); 6] = [("Ki", 10), ("Mi", 20), ("Gi", 30), ("Ti", 40), ("Pi", 50), ("Ei", 60)];
/// Units and their powers of ten.
const DECIMAL: [(&str, u32); 6] = [("k", 3), ("M", 6), ("G", 9), ("T", 12), ("P", 15), ("E", 18)];

/// Reads a size in bytes: a quantity of Kubernetes (`64Mi`, `1.5G`, `1e9`, `500m`), also with a `B` behind it
/// and a space before its unit. `Ki`, `Mi`, ... count in 1024, `k`, `M`, ... in 1000. A part of a byte is
/// rounded up.
pub fn parse_size(text: &str) -> Result<u64, ValueError> {
    let thousandths = parse_thousandths(text)?;
    let too_large = |_| ValueError::new(text, "a size", "it is above 2^64 bytes");
    u64::try_from(thousandths.div_ceil(1000)).map_err(too_large)
}

/// Like `parse_size`, but returns thousandths, as Kubernetes counts processors: `500m` is 500, `2` is 2000.
pub fn parse_thousandths(text: &str) -> Result<u128, ValueError> {
    let refused = |advice: &str| ValueError::new(text, "a size", advice);
    let advice = "write a number of bytes or a number with a unit, such as 64Mi or 1G (k M G T P E, Ki Mi Gi Ti Pi Ei)";
    let written = plain_letters(text);
    let written = written.trim();
    let end = written.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
    let (number, unit) = written.split_at(end);
    let (whole, part) = number.split_once('.').unwrap_or((number, ""));
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || !digits(part) || number.ends_with('.') || whole.len() + part.len() > DIGITS_MAX {
        return Err(refused(advice));
    }
    let (numerator, denominator) = factor(unit.trim_start()).ok_or_else(|| {
        let single = unit.trim();
        match single.len() {
            1 if "kmgtpe".contains(&single.to_ascii_lowercase()) => {
                let unit = single.to_ascii_uppercase();
                refused(&format!("write {number}{unit}i (units of 1024) or {number}{unit} (units of 1000)"))
            }
            _ => refused(advice),
        }
    })?;
    let too_large = || refused("it is too large");
    let digits: u128 = format!("{whole}{part}").parse().map_err(|_| refused(advice))?;
    let scale = 10_u128.pow(part.len() as u32).checked_mul(denominator).ok_or_else(too_large)?;
    let numerator = numerator.checked_mul(1000).ok_or_else(too_large)?;
    // Reduce the fraction first, so that a large unit with decimals does not overflow.
    let shared = greatest_common_divisor(numerator, scale);
    let product = digits.checked_mul(numerator / shared).ok_or_else(too_large)?;
    Ok(product.div_ceil(scale / shared))
}

/// What a unit multiplies by, as numerator and denominator.
fn factor(unit: &str) -> Option<(u128, u128)> {
    if ["", "b", "byte", "bytes"].contains(&unit.to_ascii_lowercase().as_str()) {
        return Some((1, 1));
    }
    if unit == "m" {
        return Some((1, 1000));
    }
    if let Some(exponent) = unit
        .strip_prefix(['e', 'E'])
        .filter(|rest| !rest.is_empty() && !rest.starts_with(['i', 'I', 'b', 'B']))
    {
        let exponent =
            exponent.parse::<i32>().ok().filter(|exponent| exponent.unsigned_abs() <= EXPONENT_MAX)?;
        let power = 10_u128.pow(exponent.unsigned_abs());
        return Some(if exponent < 0 { (1, power) } else { (power, 1) });
    }
    // Letter case matters only in units of one letter, where `M` is mega and `m` is milli.
    let is_same = |known: &str| {
        if unit.len() == 1 {
            unit == known || unit == "K" && known == "k"
        } else {
            unit.eq_ignore_ascii_case(known)
        }
    };
    let binary = BINARY.iter().map(|(known, power)| (known, 2_u128.pow(*power)));
    let decimal = DECIMAL.iter().map(|(known, power)| (known, 10_u128.pow(*power)));
    let mut units = binary.chain(decimal);
    units.find(|(known, _)| is_same(known) || is_same(&format!("{known}B"))).map(|(_, factor)| (factor, 1))
}

fn greatest_common_divisor(mut one: u128, mut other: u128) -> u128 {
    while other != 0 {
        (one, other) = (other, one % other);
    }
    one
}

/// A number of bytes with the largest binary unit that divides it: `64Mi`.
pub fn format_size(bytes: u64) -> String {
    let unit = BINARY.iter().rev().find(|(_, bits)| bytes > 0 && bytes.is_multiple_of(1 << bits));
    unit.map_or_else(|| bytes.to_string(), |(unit, bits)| format!("{}{unit}", bytes >> bits))
}
