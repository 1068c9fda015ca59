//! Derives the network key, an Ed25519 key, from the recovery code: 28 letters and digits that a person
//! writes down.

use std::fmt;
use std::str::FromStr;

use ring::rand::{SecureRandom as _, SystemRandom};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use sha2::{Digest as _, Sha256};
use sorcha_text::plain_letters;
use zeroize::Zeroizing;

/// Random bytes of a code: 120 bits, too many for a brute-force search.
const CODE_BYTES: usize = 15;
/// Letters for the random bytes, of 5 bits each.
const CODE_LETTERS: usize = CODE_BYTES * 8 / 5;
/// Letters that reveal a typing error.
const CHECK_LETTERS: usize = 4;
/// Letters between two hyphens.
const GROUP: usize = 4;
/// Without letters that look alike (Crockford's Base32).
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/// Restores the [`NetworkKey`]. A person writes it down.
#[derive(Clone, PartialEq, Eq)]
pub struct RecoveryCode(Zeroizing<[u8; CODE_BYTES]>);

/// Signs which peers are issuers.
pub struct NetworkKey(Ed25519KeyPair);

/// A text is no recovery code. The message does not repeat it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryCodeError {
    /// It has another length or other letters.
    #[error("a recovery code has 7 groups of 4 letters and digits, such as 7K2M-...: copy all of them")]
    Form,
    /// The checksum in the last letters does not match.
    #[error("the recovery code has a typing error: compare it letter by letter")]
    Mistyped,
}

impl fmt::Debug for RecoveryCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecoveryCode").finish_non_exhaustive()
    }
}

impl RecoveryCode {
    /// A new one. `None` if the system has no entropy.
    pub fn generate() -> Option<Self> {
        let mut code = Zeroizing::new([0; CODE_BYTES]);
        SystemRandom::new().fill(&mut *code).ok()?;
        Some(Self(code))
    }

    /// The key that it stands for.
    pub fn network_key(&self) -> NetworkKey {
        let seed = Zeroizing::new(<[u8; 32]>::from(
            Sha256::new_with_prefix("sorcha network key").chain_update(*self.0).finalize(),
        ));
        NetworkKey(Ed25519KeyPair::from_seed_unchecked(&*seed).expect("every seed of 32 bytes is a key"))
    }

    /// The values of all letters, each below 32.
    fn letters(&self) -> Zeroizing<Vec<u8>> {
        let check = u32::from_be_bytes(Sha256::digest(*self.0)[..4].try_into().expect("4 bytes"));
        let check = u128::from(check >> (32 - 5 * CHECK_LETTERS));
        let code = self.0.iter().fold(0, |code, byte| code << 8 | u128::from(*byte));
        let split = |value: u128, count: usize| {
            (0..count).rev().map(move |letter| (value >> (5 * letter) & 31) as u8)
        };
        Zeroizing::new(split(code, CODE_LETTERS).chain(split(check, CHECK_LETTERS)).collect())
    }

    /// The code as a person writes it down. `Display` would let it into logs.
    pub fn to_text(&self) -> Zeroizing<String> {
        let letters = self.letters();
        let groups = letters.chunks(GROUP).map(|group| {
            group.iter().map(|letter| char::from(ALPHABET[usize::from(*letter)])).collect::<String>()
        });
        Zeroizing::new(groups.collect::<Vec<_>>().join("-"))
    }
}

/// Accepts any letter case and separators, and letters that look alike.
impl FromStr for RecoveryCode {
    type Err = RecoveryCodeError;

    fn from_str(text: &str) -> Result<Self, RecoveryCodeError> {
        let mut letters = Zeroizing::new(Vec::with_capacity(CODE_LETTERS + CHECK_LETTERS));
        for letter in plain_letters(text).chars().filter(|letter| letter.is_alphanumeric()) {
            let letter = match letter.to_ascii_uppercase() {
                'O' => '0',
                'I' | 'L' => '1',
                letter => letter,
            };
            let value = ALPHABET.iter().position(|known| char::from(*known) == letter);
            letters.push(value.ok_or(RecoveryCodeError::Form)? as u8);
        }
        if letters.len() != CODE_LETTERS + CHECK_LETTERS {
            return Err(RecoveryCodeError::Form);
        }
        let code = letters[..CODE_LETTERS].iter().fold(0, |code, letter| code << 5 | u128::from(*letter));
        let mut bytes = Zeroizing::new([0; CODE_BYTES]);
        bytes.copy_from_slice(&code.to_be_bytes()[16 - CODE_BYTES..]);
        let code = Self(bytes);
        if code.letters() == letters { Ok(code) } else { Err(RecoveryCodeError::Mistyped) }
    }
}

impl NetworkKey {
    /// The public key, which all members know.
    pub fn public_key(&self) -> [u8; 32] {
        self.0.public_key().as_ref().try_into().expect("a public key of Ed25519 has 32 bytes")
    }

    pub(crate) fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.0.sign(message).as_ref().to_vec()
    }
}

/// Whether this network key has signed the message.
pub(crate) fn is_signed_by(network_key: &[u8; 32], message: &[u8], signature: &[u8]) -> bool {
    UnparsedPublicKey::new(&ED25519, network_key).verify(message, signature).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_restores_its_key_however_it_is_typed() {
        let code = RecoveryCode::generate().unwrap();
        let text = code.to_text();
        assert_eq!(text.len(), 34, "7 groups with hyphens");
        let key = code.network_key().public_key();
        let spoken = text.replace('0', "o").replace('1', "l").to_lowercase();
        for typed in
            [text.to_string(), spoken, text.replace('-', " "), format!(" {}\r\n", text.replace('-', ""))]
        {
            assert_eq!(typed.parse::<RecoveryCode>().unwrap().network_key().public_key(), key, "{typed}");
        }
        assert!(!format!("{code:?}").contains(&text[..4]));
    }

    #[test]
    fn a_code_that_0_2_0_printed_restores_the_same_key() {
        let code: RecoveryCode = "SM0M-1KFB-AVCJ-MX0W-J9TW-F2H6-KFGA".parse().unwrap();
        assert_eq!(code.network_key().public_key()[..8], [48, 57, 74, 137, 209, 231, 233, 254]);
    }

    #[test]
    fn typing_errors_are_found() {
        let text = RecoveryCode::generate().unwrap().to_text();
        let first = if text.starts_with('7') { "8" } else { "7" };
        assert_eq!(
            format!("{first}{}", &text[1..]).parse::<RecoveryCode>(),
            Err(RecoveryCodeError::Mistyped)
        );
        for wrong in ["", &text[..30], "my passphrase", &text.replace('-', "U")] {
            assert_eq!(wrong.parse::<RecoveryCode>(), Err(RecoveryCodeError::Form), "{wrong}");
        }
    }
}
