//! Texts with wildcards: `*` stands for any characters, `?` for one, `${key}` for a value of the request.

mod key_id;

use super::{Context, Known, Values};
use crate::admin_action;
use ashlar_types::BucketName;

/// The length of a pattern times the combinations of values that are tried. Beyond that, a variable may stand for anything.
const TRIED_PIECES_MAX: usize = 8192;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Case {
    Counts,
    Ignored,
}

/// What `${key}` is. Version 2008-10-17 of the language, which is the default, has no variables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variables {
    Filled,
    PlainText,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pattern {
    pieces: Vec<Piece>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    One(char),
    AnyOne,
    AnyRun,
    /// A condition key, in lower case, and what stands for it where it is absent.
    Variable {
        key: String,
        otherwise: Option<String>,
    },
}

impl Pattern {
    /// `None`: a `${` without its end.
    pub(super) fn parse(text: &str, variables: Variables) -> Option<Self> {
        let (mut pieces, mut rest) = (Vec::new(), text);
        while let Some(c) = rest.chars().next() {
            if variables == Variables::Filled
                && let Some(after) = rest.strip_prefix("${")
            {
                let (name, after) = after.split_once('}')?;
                pieces.push(variable(name)?);
                rest = after;
                continue;
            }
            pieces.push(match c {
                '*' => Piece::AnyRun,
                '?' => Piece::AnyOne,
                c => Piece::One(c),
            });
            rest = &rest[c.len_utf8()..];
        }
        Some(Self { pieces })
    }

    /// `*` and `?` stand for themselves; values of the request are filled in all the same.
    pub(super) fn literal(text: &str, variables: Variables) -> Option<Self> {
        let plain = |piece| match piece {
            Piece::AnyRun => Piece::One('*'),
            Piece::AnyOne => Piece::One('?'),
            piece @ (Piece::One(_) | Piece::Variable { .. }) => piece,
        };
        Self::parse(text, variables)
            .map(|pattern| Self { pieces: pattern.pieces.into_iter().map(plain).collect() })
    }

    /// Whether it can only be meant for actions of administration.
    pub(super) fn is_of_administration(&self) -> bool {
        admin_action::is_one(&self.beginning())
    }

    /// The text before its first wildcard or variable.
    pub(super) fn beginning(&self) -> String {
        let plain = self.pieces.iter().map_while(|piece| match piece {
            Piece::One(c) => Some(*c),
            Piece::AnyOne | Piece::AnyRun | Piece::Variable { .. } => None,
        });
        plain.collect()
    }

    /// The condition keys of its variables.
    pub(super) fn variables(&self) -> impl Iterator<Item = &str> {
        self.pieces.iter().filter_map(|piece| {
            if let Piece::Variable { key, .. } = piece { Some(key.as_str()) } else { None }
        })
    }

    /// Why, as a resource, it cannot match what its author meant.
    pub(super) fn resource_mistake(&self) -> Option<String> {
        let beginning = self.beginning();
        let path = beginning.strip_prefix("arn:aws:s3:::")?;
        let (bucket, is_whole) =
            path.split_once('/').map_or((path, !self.has_wildcards()), |(bucket, _)| (bucket, true));
        let is_of_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || ".-".contains(c);
        match BucketName::parse(bucket) {
            Err(why) if is_whole || !bucket.chars().all(is_of_name) => {
                Some(format!("No bucket can match the resource {bucket:?}: {why}"))
            }
            _ if matches!(self.pieces.last(), Some(Piece::One(c)) if c.is_whitespace()) => Some(format!(
                "The resource that begins with {path:?} ends with white space (write ? if the keys do)"
            )),
            _ => None,
        }
    }

    pub(super) fn has_wildcards(&self) -> bool {
        self.pieces.iter().any(|piece| !matches!(piece, Piece::One(_)))
    }

    /// Whether it can match a text with this character, or one without.
    pub(super) fn can_match_with(&self, character: char) -> (bool, bool) {
        let has = self.pieces.contains(&Piece::One(character));
        let open = self.pieces.iter().any(|piece| !matches!(piece, Piece::One(_)));
        (has || open, !has)
    }

    /// A variable without a value matches nothing. A match by an unknown value, or by one of several, is `Unknown`: it
    /// satisfies no Allow, and escapes no Deny.
    pub(super) fn matches(&self, text: &str, case: Case, context: &dyn Context) -> Known {
        self.filled(context, |pieces| wildcard(pieces, text, case))
    }

    /// Whether it may match a text that begins with `prefix`.
    pub(super) fn matches_some_below(&self, prefix: &str, context: &dyn Context) -> bool {
        let begins = |pieces: &[Piece]| {
            let through_run =
                pieces.iter().position(|piece| *piece == Piece::AnyRun).map_or(pieces.len(), |at| at + 1);
            wildcard(&pieces[..through_run.min(prefix.chars().count())], prefix, Case::Counts)
        };
        self.filled(context, begins) != Known::No
    }

    /// Whether it certainly matches every text that begins with `prefix`.
    pub(super) fn matches_all_below(&self, prefix: &str, context: &dyn Context) -> bool {
        self.pieces.last() == Some(&Piece::AnyRun)
            && self.matches(prefix, Case::Counts, context) == Known::Yes
    }

    /// Whether it matches the key with this id, however the two spell it.
    pub(super) fn matches_key(&self, id: &str, case: Case, context: &dyn Context) -> Known {
        self.filled(context, |pieces| key_id::matches(pieces, id, case))
    }

    /// Tests the pieces, with the values of the request in place of variables.
    fn filled(&self, context: &dyn Context, test: impl Fn(&[Piece]) -> bool) -> Known {
        if self.variables().next().is_none() {
            return test(&self.pieces).into();
        }
        let (mut choices, mut combinations, mut certainty) = (Vec::new(), 1, Known::Yes);
        for piece in &self.pieces {
            let Piece::Variable { key, otherwise } = piece else { continue };
            let values = match (context.values(key), otherwise) {
                (Values::Absent, None) => return Known::No,
                (Values::Absent, Some(otherwise)) => Some(vec![otherwise.into()]),
                (Values::Are(values), _) if values.len() <= 1 => Some(values),
                // A sender chooses the values of keys of S3, and with them the cost of trying each.
                (Values::Are(values), _)
                    if !key.starts_with("s3:")
                        && combinations * values.len() * self.pieces.len() <= TRIED_PIECES_MAX =>
                {
                    Some(values)
                }
                (Values::Are(_) | Values::Include(_) | Values::Unknown, _) => None,
            };
            combinations *= values.as_ref().map_or(1, Vec::len);
            if values.as_ref().is_none_or(|values| values.len() > 1) {
                certainty = Known::Unknown;
            }
            choices.push(values);
        }
        let matches = (0..combinations).any(|mut combination| {
            let (mut pieces, mut choices) = (Vec::with_capacity(self.pieces.len()), choices.iter());
            for piece in &self.pieces {
                if !matches!(piece, Piece::Variable { .. }) {
                    pieces.push(piece.clone());
                } else if let Some(Some(values)) = choices.next() {
                    pieces.extend(values[combination % values.len()].chars().map(Piece::One));
                    combination /= values.len();
                } else {
                    pieces.push(Piece::AnyRun);
                }
            }
            test(&pieces)
        });
        certainty.min(matches.into())
    }
}

fn variable(name: &str) -> Option<Piece> {
    Some(match name {
        "*" => Piece::One('*'),
        "?" => Piece::One('?'),
        "$" => Piece::One('$'),
        name => {
            let (key, otherwise) = match name.split_once(',') {
                None => (name, None),
                Some((key, text)) => {
                    (key, Some(text.trim().strip_prefix('\'')?.strip_suffix('\'')?.to_owned()))
                }
            };
            Piece::Variable { key: key.trim().to_ascii_lowercase(), otherwise }
        }
    })
}

/// Goes back to the last `*` only, which is enough: time is bounded by the product of both lengths.
fn wildcard(pieces: &[Piece], text: &str, case: Case) -> bool {
    let text: Vec<char> = text.chars().collect();
    let same = |a: char, b: char| match case {
        Case::Counts => a == b,
        Case::Ignored => a.to_lowercase().eq(b.to_lowercase()),
    };
    let (mut piece, mut at) = (0, 0);
    let mut retry: Option<(usize, usize)> = None;
    while at < text.len() {
        let fits = match pieces.get(piece) {
            Some(Piece::AnyRun) => {
                piece += 1;
                retry = Some((piece, at));
                continue;
            }
            Some(Piece::AnyOne) => true,
            Some(Piece::One(c)) => same(*c, text[at]),
            Some(Piece::Variable { .. }) | None => false,
        };
        if fits {
            (piece, at) = (piece + 1, at + 1);
        } else if let Some((after_run, from)) = retry {
            (piece, at) = (after_run, from + 1);
            retry = Some((after_run, from + 1));
        } else {
            return false;
        }
    }
    pieces[piece..].iter().all(|piece| *piece == Piece::AnyRun)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::borrow::Cow;

    struct Named;

    impl Context for Named {
        fn values(&self, key: &str) -> Values<'_> {
            match key {
                "aws:username" => Values::Are(vec![Cow::Borrowed("al*ce")]),
                "jwt:groups" => Values::Are(vec!["red".into(), "blue".into()]),
                "jwt:email" => Values::Unknown,
                _ => Values::Absent,
            }
        }
    }

    fn matches(pattern: &str, text: &str) -> bool {
        Pattern::parse(pattern, Variables::Filled).unwrap().matches(text, Case::Counts, &Named) == Known::Yes
    }

    #[test]
    fn texts_below_a_prefix() {
        for (patterns, expected) in [
            ("* r* red/* r?d/* *d/*", (true, true)),
            ("red/a red/a* *.jpg r*x/* ${jwt:groups}/* ${jwt:email}", (true, false)),
            ("red reds/* re/* blue/* ${aws:username}/*", (false, false)),
        ] {
            for text in patterns.split(' ') {
                let pattern = Pattern::parse(text, Variables::Filled).unwrap();
                let found =
                    (pattern.matches_some_below("red/", &Named), pattern.matches_all_below("red/", &Named));
                assert_eq!(found, expected, "{text}");
            }
        }
    }

    #[test]
    fn wildcards_and_variables() {
        for (pattern, text, expected) in [
            ("", "", true),
            ("*", "", true),
            ("a*b*c", "aXbYbZc", true),
            ("a*b*c", "aXbYbZ", false),
            ("a?c", "aéc", true),
            ("a?c", "ac", false),
            ("home/${aws:username}/*", "home/al*ce/x", true),
            ("home/${aws:username}/*", "home/alice/x", false),
            ("home/${aws:nobody}/*", "home//x", false),
            ("home/${aws:nobody, 'all'}/*", "home/all/x", true),
            ("${*}${?}${$}", "*?$", true),
            ("${*}", "x", false),
            ("$a", "$a", true),
        ] {
            assert_eq!(matches(pattern, text), expected, "{pattern} {text}");
        }
        assert_eq!(Pattern::parse("${a", Variables::Filled), None);
        let plain = Pattern::parse("${aws:username}", Variables::PlainText).unwrap();
        assert_eq!(plain.matches("${aws:username}", Case::Counts, &Named), Known::Yes);
        assert_eq!(plain.matches("al*ce", Case::Counts, &Named), Known::No);
        let action = Pattern::parse("S3:get*", Variables::Filled).unwrap();
        assert_eq!(action.matches("s3:GetObject", Case::Ignored, &Named), Known::Yes);
    }

    #[test]
    fn a_variable_without_one_certain_value_decides_only_what_it_could_match() {
        for (pattern, text, expected) in [
            ("b/${jwt:groups}/*", "b/blue/x", Known::Unknown),
            ("b/${jwt:groups}/*", "b/green/x", Known::No),
            ("${jwt:groups}-${jwt:groups}", "blue-red", Known::Unknown),
            ("b/${jwt:email}/*", "b/anybody/x", Known::Unknown),
            ("b/${jwt:email}/*", "other/anybody/x", Known::No),
            (&"${jwt:groups}".repeat(80), &"red".repeat(80), Known::Unknown),
        ] {
            let parsed = Pattern::parse(pattern, Variables::Filled).unwrap();
            assert_eq!(parsed.matches(text, Case::Counts, &Named), expected, "{pattern} {text}");
        }
    }

    /// By its definition, without any thought for time.
    fn plainly(pattern: &[char], text: &[char]) -> bool {
        match pattern {
            [] => text.is_empty(),
            ['*', rest @ ..] => (0..=text.len()).any(|skip| plainly(rest, &text[skip..])),
            ['?', rest @ ..] => !text.is_empty() && plainly(rest, &text[1..]),
            [c, rest @ ..] => text.first() == Some(c) && plainly(rest, &text[1..]),
        }
    }

    proptest! {
        #[test]
        fn the_fast_match_is_the_plain_one(pattern in "[ab*?]{0,7}", text in "[abc]{0,7}") {
            let chars = |text: &str| text.chars().collect::<Vec<_>>();
            prop_assert_eq!(matches(&pattern, &text), plainly(&chars(&pattern), &chars(&text)));
        }
    }
}
