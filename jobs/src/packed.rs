//! Positions with ids of 128 bits, which JSON numbers cannot hold, as hexadecimal text.

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

pub(crate) fn pack<T: Serialize>(value: &T) -> Value {
    let bytes = postcard::to_vec(value).expect("plain data serialises");
    Value::String(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// A position that cannot be read is the beginning.
pub(crate) fn unpack<T: DeserializeOwned + Default>(position: &Value) -> T {
    let pairs = position.as_str().unwrap_or_default().as_bytes().chunks(2);
    let bytes: Option<Vec<u8>> =
        pairs.map(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()).collect();
    bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_comes_back_and_a_damaged_one_is_the_beginning() {
        assert_eq!(unpack::<Option<u128>>(&pack(&Some(u128::MAX))), Some(u128::MAX));
        for damaged in [Value::Null, "01".into(), "zz".into()] {
            assert_eq!(unpack::<Option<u128>>(&damaged), None);
        }
    }
}
