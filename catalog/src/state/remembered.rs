//! Answers that every request to a gateway needs, kept until the tables change: who signed it, and which bucket it names.
//!
//! Group 0 changes seldom, and reading a row of it costs more than the rest of a small request's way through metadata.

use crate::query::{Answer, Query};
use ashlar_runtime::sync::{self, RwLock};
use ashlar_types::BucketName;
use std::collections::HashMap;

/// More answers are forgotten all at once. With what follows it bounds their memory: 8 MiB.
const ANSWERS_MAX: usize = 1024;
/// Access keys whose user has longer policies are read each time.
const POLICIES_MAX: usize = 8 << 10;

#[derive(Default)]
pub(super) struct Remembered(RwLock<Answers>);

#[derive(Default)]
struct Answers {
    /// Counts changes of the tables, so that what was read before one is not kept after it.
    changes: u64,
    known: HashMap<Asked, Answer>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Asked {
    Bucket(BucketName),
    AccessKey(String),
    User(String),
}

impl Asked {
    fn of(query: &Query) -> Option<Self> {
        if let Query::Bucket { name } = query {
            Some(Self::Bucket(name.clone()))
        } else if let Query::AccessKey { id } = query {
            Some(Self::AccessKey(id.clone()))
        } else if let Query::User { id } = query {
            Some(Self::User(id.clone()))
        } else {
            None
        }
    }
}

impl Remembered {
    /// The answer as of the last change, read with `read` if it is not known.
    pub(super) fn answer<E>(
        &self,
        query: &Query,
        read: impl FnOnce() -> Result<Answer, E>,
    ) -> Result<Answer, E> {
        let Some(asked) = Asked::of(query) else { return read() };
        let before = {
            let answers = sync::read(&self.0);
            if let Some(answer) = answers.known.get(&asked) {
                return Ok(answer.clone());
            }
            answers.changes
        };
        let answer = read()?;
        let mut answers = sync::write(&self.0);
        if answers.changes == before && is_short(&answer) {
            if answers.known.len() >= ANSWERS_MAX {
                answers.known.clear();
            }
            answers.known.insert(asked, answer.clone());
        }
        Ok(answer)
    }

    /// To be called after the tables have changed, and before anybody hears of it.
    pub(super) fn forget(&self) {
        let mut answers = sync::write(&self.0);
        answers.changes += 1;
        answers.known.clear();
    }
}

fn is_short(answer: &Answer) -> bool {
    let Answer::AccessKey(Some(key)) = answer else { return true };
    key.policies.iter().map(|policy| policy.text.len()).sum::<usize>() <= POLICIES_MAX
}

#[cfg(test)]
mod tests {
    use super::*;
    use ashlar_types::service::{AccessKey, PolicyDocument, User};
    use std::convert::Infallible;

    fn user(email: Option<&str>) -> Answer {
        let named = |email: &str| User { id: "id".into(), display_name: String::new(), email: email.into() };
        Answer::User(email.map(named))
    }

    #[test]
    fn an_answer_is_read_once_for_each_state_of_the_tables() {
        let remembered = Remembered::default();
        let query = Query::User { id: "id".to_owned() };
        let ask = |now: &Answer| remembered.answer(&query, || Ok::<_, Infallible>(now.clone())).unwrap();
        assert_eq!(ask(&user(None)), user(None));
        assert_eq!(ask(&user(Some("new"))), user(None), "nothing has changed");
        remembered.forget();
        assert_eq!(ask(&user(Some("new"))), user(Some("new")));
    }

    #[test]
    fn long_policies_are_not_kept_in_memory() {
        let remembered = Remembered::default();
        let query = Query::AccessKey { id: "id".to_owned() };
        let user = User { id: "id".into(), display_name: String::new(), email: String::new() };
        let policy =
            |len| PolicyDocument { name: "p".into(), revision: Default::default(), text: "x".repeat(len) };
        let key = |len| AccessKey {
            id: "id".into(),
            secret: "s".into(),
            user: user.clone(),
            policies: vec![policy(len)],
        };
        let ask = |len| {
            remembered.answer(&query, || Ok::<_, Infallible>(Answer::AccessKey(Some(key(len))))).unwrap()
        };
        assert_eq!(ask(POLICIES_MAX + 1), Answer::AccessKey(Some(key(POLICIES_MAX + 1))));
        assert_eq!(ask(1), Answer::AccessKey(Some(key(1))), "the long one was not kept");
        assert_eq!(ask(2), Answer::AccessKey(Some(key(1))));
    }

    #[test]
    fn what_was_read_before_a_change_is_not_kept_after_it() {
        let remembered = Remembered::default();
        let query = Query::User { id: "id".to_owned() };
        let slow = || {
            remembered.forget();
            Ok::<_, Infallible>(user(Some("old")))
        };
        assert_eq!(remembered.answer(&query, slow).unwrap(), user(Some("old")));
        let now = remembered.answer(&query, || Ok::<_, Infallible>(user(None))).unwrap();
        assert_eq!(now, user(None));
    }
}
