//! Patterns for the id of an encryption key: `NAME`, `alias/NAME`, or an ARN that ends in `key/NAME` or `alias/NAME`.
//!
//! Both sides are reduced to the name, so the sender's spelling never changes a verdict. The region and the account of an
//! ARN are not compared, because the store ignores them when it looks for the key. Matching against a list of spellings
//! instead would be wrong: `a*` matches `alias/NAME` for every name.

use super::{Case, Piece, wildcard};
use crate::headers::encryption::key_name;

const KINDS: [&str; 2] = ["key/", "alias/"];
/// `arn:partition:kms:region:account:resource`
const ARN_COLONS: usize = 5;

pub(super) fn matches(pattern: &[Piece], id: &str, case: Case) -> bool {
    let name = key_name(id);
    let (mut rest, mut is_resource) = (pattern, false);
    loop {
        if let Some(after) = KINDS.iter().find_map(|kind| strip(rest, kind, case)) {
            (rest, is_resource) = (after, false);
        } else if let Some(resource) = resource(rest, case) {
            (rest, is_resource) = (resource, true);
        } else {
            break;
        }
    }
    // A name may contain colons itself, so what looked like an ARN is tried as a name too.
    wildcard(pattern, name, case)
        || wildcard(rest, name, case)
        || is_resource && KINDS.iter().any(|kind| wildcard(rest, &format!("{kind}{name}"), case))
        || after_any_kind(rest, case).is_some_and(|rest| wildcard(rest, name, case))
}

fn strip<'a>(pattern: &'a [Piece], prefix: &str, case: Case) -> Option<&'a [Piece]> {
    let (start, rest) = pattern.split_at_checked(prefix.len())?;
    (start.iter().all(|piece| matches!(piece, Piece::One(_))) && wildcard(start, prefix, case))
        .then_some(rest)
}

/// The last field of a pattern for ARNs. `None`: it is no such pattern.
fn resource(pattern: &[Piece], case: Case) -> Option<&[Piece]> {
    let fields = || pattern.split(|piece| *piece == Piece::One(':'));
    let (first, last, colons) = (fields().next()?, fields().next_back()?, fields().count() - 1);
    let names_arn = strip(first, "arn", case).is_some_and(|rest| matches!(rest, [] | [Piece::AnyRun, ..]));
    if !names_arn {
        return (colons > 0 && wildcard(first, "arn", case)).then_some(last);
    }
    // In `arn:aws:kms:eu-*` the wildcard spans the remaining fields.
    let is_short = colons < ARN_COLONS && !KINDS.iter().any(|kind| strip(last, kind, case).is_some());
    match last.iter().position(|piece| *piece == Piece::AnyRun) {
        Some(run) if is_short => Some(&last[run..]),
        Some(_) | None => (colons > 0).then_some(last),
    }
}

/// What follows `*/` or another pattern for `key/` or `alias/`.
fn after_any_kind(pattern: &[Piece], case: Case) -> Option<&[Piece]> {
    let slash = pattern.iter().position(|piece| *piece == Piece::One('/'))?;
    let (start, rest) = pattern.split_at(slash + 1);
    KINDS.iter().any(|kind| wildcard(start, kind, case)).then_some(rest)
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Pattern, Variables},
        *,
    };
    use proptest::prelude::*;

    const ARN: &str = "arn:aws:kms:us-east-1:111122223333:";

    fn fits(pattern: &str, id: &str) -> bool {
        matches(&Pattern::parse(pattern, Variables::PlainText).unwrap().pieces, id, Case::Counts)
    }

    #[test]
    fn wildcards_select_names_whatever_surrounds_them() {
        let names = ["photos", "photos-2", "audit", "team/photos", "team:logs"];
        let all = names.join(" ");
        for (pattern, expected) in [
            ("photos*", "photos photos-2"),
            ("alias/phot?s", "photos"),
            ("a*", "audit"),
            ("k*", ""),
            ("*east*", ""),
            ("*/photos", "photos team/photos"),
            ("*:key/photos", "photos"),
            ("*:logs", "team:logs"),
            ("team:*", "team:logs"),
            ("team/*", "team/photos"),
            ("arn:aws:kms:*:*:key/photos*", "photos photos-2"),
            ("arn:aws:kms:*:alias/a*", "audit"),
            ("arn:aws:kms:*/audit", "audit"),
            ("arn*key/audit", "audit"),
            ("arn:aws:kms:eu-west-1:1:*/audit", "audit"),
            ("arn:aws:kms:eu-west-1:1:key/*", &all),
            ("arn:aws:kms:eu-*", &all),
            ("alias/*", &all),
            ("*", &all),
        ] {
            for prefix in ["", "alias/", "key/", &format!("{ARN}key/"), &format!("{ARN}alias/")] {
                // The store cannot find a name with a colon in an ARN.
                let id =
                    |name: &str| if name.contains(':') { name.to_owned() } else { format!("{prefix}{name}") };
                let selected: Vec<&str> = names.into_iter().filter(|name| fits(pattern, &id(name))).collect();
                assert_eq!(selected.join(" "), expected, "{pattern} against {prefix}");
            }
        }
    }

    proptest! {
        #[test]
        fn ids_without_wildcards_match_if_their_names_are_equal(
            a in "(arn:|arn|:|key/|alias/|/|a|b){0,5}",
            b in "(arn:|arn|:|key/|alias/|/|a|b){0,5}",
        ) {
            prop_assert_eq!(fits(&a, &b), key_name(&a) == key_name(&b));
            prop_assert!(fits(&a, key_name(&a)) && fits(key_name(&a), &a));
        }
    }
}
