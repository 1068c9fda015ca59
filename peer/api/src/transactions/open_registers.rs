//! Lists the open registers for the REST and gRPC handlers. An open register is a free label, so a mistyped
//! name may begin a new register; the list points out names that look alike.

use std::cmp::Reverse;
use std::sync::Arc;

use sorcha_peer_cursors::RegisterRule as _;
use sorcha_peer_store::{OpenRegisterList, OpenTotal};
use sorcha_proto::v1;
use sorcha_text::{excerpt, plain_letters};

use crate::context::RequestContext;
use crate::error::ApiError;
use crate::registers::label_warnings::find_full_name;
use crate::store_reads::read_store;
use crate::transactions::register_filter::RegisterFilter;

/// The orders of the list; the first is the default.
pub(crate) const SORT_ORDERS: &[&str] = &["name", "transactions", "bytes", "last"];
/// Similar names that are given for one register.
const LOOK_ALIKES_MAX: usize = 4;

struct ListedRegister {
    /// See [`fold_name`].
    folded_name: String,
    name: Arc<str>,
    total: OpenTotal,
}

/// A page of the open registers that the caller may read.
pub(crate) async fn list(
    context: &RequestContext,
    request: v1::ListOpenRegistersRequest,
) -> Result<v1::OpenRegisters, ApiError> {
    if !request.sort.is_empty() && !SORT_ORDERS.contains(&request.sort.as_str()) {
        let message =
            format!("sort '{}' is not known: use {}", excerpt(&request.sort), SORT_ORDERS.join(", "));
        return Err(ApiError::invalid("sort", message));
    }
    let readable = RegisterFilter::new(&context.node, &context.access, Vec::new(), &[])?;
    let mut page = read_store(context.node.store(), move |store| {
        let mut list = store.open_registers()?;
        list.registers.retain(|(name, total)| readable.matches(name, false, total.last_published));
        Ok(select_page(list, &request))
    })
    .await?;
    for register in &mut page.open_registers {
        register.looks_like.extend(find_full_name(context, &register.name));
    }
    Ok(page)
}

fn select_page(list: OpenRegisterList, request: &v1::ListOpenRegistersRequest) -> v1::OpenRegisters {
    let mut all: Vec<ListedRegister> = list
        .registers
        .into_iter()
        .map(|(name, total)| ListedRegister { folded_name: fold_name(&name), name, total })
        .collect();
    all.sort_unstable_by(|one, other| (&one.folded_name, &one.name).cmp(&(&other.folded_name, &other.name)));
    let search = request.search.to_lowercase();
    let mut matching: Vec<(&ListedRegister, &[ListedRegister])> = all
        .chunk_by(|one, next| one.folded_name == next.folded_name)
        .flat_map(|alike| alike.iter().map(move |register| (register, alike)))
        .filter(|(register, _)| register.name.to_lowercase().contains(&search))
        .collect();
    match request.sort.as_str() {
        "transactions" => matching.sort_by_key(|(register, _)| Reverse(register.total.transactions)),
        "bytes" => matching.sort_by_key(|(register, _)| Reverse(register.total.bytes)),
        "last" => matching.sort_by_key(|(register, _)| Reverse(register.total.last_published)),
        _ => {}
    }
    let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
    let page = matching.iter().skip(request.offset as usize).take(limit);
    v1::OpenRegisters {
        open_registers: page.map(|(register, alike)| describe(register, alike)).collect(),
        total: matching.len() as u32,
        incomplete: list.is_incomplete,
    }
}

/// The words of a name in lower case. They are equal for names that people mistake for each other.
fn fold_name(name: &str) -> String {
    let plain = plain_letters(name).to_lowercase();
    let words = plain.split(|letter: char| letter.is_whitespace() || "\"'-_".contains(letter));
    words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-")
}

fn describe(
    ListedRegister { name, total, .. }: &ListedRegister,
    alike: &[ListedRegister],
) -> v1::OpenRegister {
    let others = alike.iter().filter(|other| other.name != *name).take(LOOK_ALIKES_MAX);
    v1::OpenRegister {
        name: name.to_string(),
        transactions: total.transactions,
        bytes: total.bytes,
        last_published_unix_ms: total.last_published.as_unix_ms(),
        looks_like: others.map(|other| other.name.to_string()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use sorcha_stopwatch::Stopwatch;

    use super::*;

    #[test]
    fn names_look_alike_if_only_their_spelling_differs() {
        for name in ["New-Orders", "new_orders ", "\u{201c}new orders\u{201d}", "new\u{2013}or\u{200b}ders"] {
            assert_eq!(fold_name(name), "new-orders", "{name}");
        }
        assert_ne!(fold_name("till-1-11"), fold_name("till-11-1"));
    }

    #[test]
    fn a_page_of_20_000_registers_is_searched_and_sorted_quickly() {
        let register = |bytes: u64| {
            (Arc::<str>::from(format!("till-{bytes}")), OpenTotal { bytes, ..OpenTotal::default() })
        };
        let list = OpenRegisterList { registers: (0..20_000).map(register).collect(), is_incomplete: false };
        let request = v1::ListOpenRegistersRequest {
            search: "TILL-2".to_owned(),
            sort: "bytes".to_owned(),
            offset: 1,
            limit: 2,
        };
        let stopwatch = Stopwatch::start();
        let page = select_page(list, &request);
        assert!(stopwatch.elapsed_without_load() < Duration::from_secs(2));
        let names: Vec<&str> = page.open_registers.iter().map(|register| register.name.as_str()).collect();
        assert_eq!((names, page.total), (vec!["till-2998", "till-2997"], 1111));
    }
}
