//! Parsing and formatting of sizes: `1073741824`, `512 MiB`, `10GB`, `1.5 TiB`, `10G`.
//!
//! `KB` to `PB` are powers of 1000. `KiB` to `PiB` are powers of 1024, and so are `K` to `P`, as in the GNU
//! tools. Units are case-insensitive.

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a size: {problem}; write a number and a unit, for example 500 MiB, 10GB or 1.5 TiB")]
pub struct SizeError {
    text: String,
    problem: String,
}

const PREFIXES: &str = "kmgtp";
/// Digits after the point that can matter: a byte of a PiB.
const DECIMALS_MAX: u32 = 15;

/// Parts of a byte are dropped.
pub fn parse_size(text: &str) -> Result<u64, SizeError> {
    let wrong = |problem: String| SizeError { text: text.trim().to_owned(), problem };
    let lower = text.trim().to_ascii_lowercase();
    let end = lower.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(lower.len());
    let (number, unit) = lower.split_at(end);
    if number.is_empty() {
        return Err(wrong(
            if lower.is_empty() { "it is empty" } else { "it does not begin with a number" }.into(),
        ));
    }
    let unit = unit.trim();
    let factor = factor(unit).ok_or_else(|| wrong(format!("`{unit}` is not a unit")))?;
    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    let parsed = |digits: &str| digits.parse::<u128>().ok();
    let scale = u32::try_from(decimals.len()).ok().filter(|len| *len <= DECIMALS_MAX);
    let (Some(whole), Some(part), Some(scale)) = (parsed(whole), parsed(decimals), scale) else {
        return Err(wrong(format!("`{number}` is not a number")));
    };
    let bytes = whole.checked_mul(factor).map(|bytes| bytes + part * factor / 10_u128.pow(scale));
    bytes.and_then(|bytes| u64::try_from(bytes).ok()).ok_or_else(|| wrong("it is too large".into()))
}

fn factor(unit: &str) -> Option<u128> {
    if matches!(unit, "" | "b" | "byte" | "bytes") {
        return Some(1);
    }
    let (prefix, rest) = unit.split_at_checked(1)?;
    let power = u32::try_from(PREFIXES.find(prefix)?).ok()? + 1;
    match rest {
        "b" => Some(1000_u128.pow(power)),
        "" | "i" | "ib" => Some(1024_u128.pow(power)),
        _ => None,
    }
}

/// Three significant digits with a binary unit.
pub fn show_size(bytes: u64) -> String {
    let units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
    let (mut whole, mut rest, mut unit) = (bytes, 0, 0);
    while whole >= 1024 && unit + 1 < units.len() {
        (rest, whole, unit) = (whole % 1024, whole / 1024, unit + 1);
    }
    if unit == 0 || whole >= 100 {
        format!("{whole} {}", units[unit])
    } else {
        format!("{whole}.{} {}", rest * 10 / 1024, units[unit])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_taken_as_people_write_them() {
        for (text, bytes) in [
            ("0", 0),
            ("1073741824", 1 << 30),
            ("512 MiB", 512 << 20),
            ("4GiB", 4 << 30),
            (" 10gb ", 10_000_000_000),
            ("10G", 10 << 30),
            ("1.5 GiB", 3 << 29),
            ("0.5KB", 500),
            ("7 Bytes", 7),
            ("1 PiB", 1 << 50),
        ] {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn what_is_no_size_is_refused_with_its_reason() {
        for (text, expected) in [
            ("", "empty"),
            ("GiB", "begin with a number"),
            ("-1", "begin with a number"),
            ("5 XB", "`xb` is not a unit"),
            ("5 GiBs", "`gibs` is not a unit"),
            ("1,5 GiB", "not a unit"),
            ("1.2.3", "not a number"),
            ("1.", "not a number"),
            (".5 GiB", "not a number"),
            ("5 ü", "not a unit"),
            ("99999999999 PiB", "too large"),
        ] {
            let error = parse_size(text).unwrap_err().to_string();
            assert!(error.contains(expected) && error.contains("for example"), "{text}: {error}");
        }
    }
}
