//! The sessions of this node. They are only in memory, so a restart ends them.

use ashlar_runtime::{Rng, sync::lock};
use ashlar_s3api::auth::sign::SigV4Signer;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use maud::Markup;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, atomic::AtomicBool},
    time::Duration,
};

pub(crate) const LIFE: Duration = Duration::from_hours(12);
const IDLE_MAX: Duration = Duration::from_hours(1);
const OF_USER_MAX: usize = 20;
const SESSIONS_MAX: usize = 10_000;

pub(crate) struct Session {
    pub(crate) user: String,
    pub(crate) signer: SigV4Signer,
    /// Its keys come from a login, and expire with it.
    pub(crate) is_temporary: bool,
    /// Every request must carry it, or a ticket that is derived from it.
    pub(crate) token: String,
    /// The access key and its generation at sign-in, if a key was used.
    pub(crate) generation: Option<(String, String)>,
    /// The pages that were denied at sign-in, which the navigation leaves out.
    pub(crate) hidden: Vec<&'static str>,
    /// The user's last request for the status was not denied. An outage shows health only then.
    pub(crate) may_see_health: AtomicBool,
    /// For the next page.
    pub(crate) message: Mutex<Markup>,
}

/// Times are by the monotonic clock.
struct Entry {
    session: Arc<Session>,
    began: Duration,
    used: Duration,
}

/// By the hash of their cookie, so that the time of a lookup reveals nothing.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<BTreeMap<String, Entry>>);

pub(crate) fn random(rng: &dyn Rng) -> String {
    let mut bytes = [0; 18];
    rng.fill(&mut bytes);
    URL_SAFE_NO_PAD.encode(bytes)
}

/// SHA-256, as PKCE writes it.
pub(crate) fn hash(text: &str) -> String {
    URL_SAFE_NO_PAD.encode(ashlar_hashing::sha256(text.as_bytes()))
}

impl Session {
    /// Stands for the token in the link of one download, to which a browser adds no header.
    pub(crate) fn ticket(&self, bucket: &str, key: &str, version: &str) -> String {
        hash(&format!("{:?}{}", [bucket, key, version], self.token))
    }
}

impl Entry {
    fn is_live(&self, now: Duration) -> bool {
        now < self.began + LIFE && now < self.used + IDLE_MAX
    }
}

impl Sessions {
    /// At a limit, the session that has been idle longest ends.
    pub(crate) fn add(&self, cookie: &str, session: Session, now: Duration) {
        let mut all = lock(&self.0);
        all.retain(|_, entry| entry.is_live(now));
        let is_own = |entry: &Entry| entry.session.user == session.user;
        let has_many = all.values().filter(|entry| is_own(entry)).count() >= OF_USER_MAX;
        let candidates =
            all.iter().filter(|(_, entry)| if has_many { is_own(entry) } else { all.len() >= SESSIONS_MAX });
        if let Some(idle) = candidates.min_by_key(|(_, entry)| entry.used).map(|(id, _)| id.clone()) {
            all.remove(&idle);
        }
        all.insert(hash(cookie), Entry { session: Arc::new(session), began: now, used: now });
    }

    /// A page that refreshes itself is no activity.
    pub(crate) fn get(&self, cookie: &str, now: Duration, is_activity: bool) -> Option<Arc<Session>> {
        let mut all = lock(&self.0);
        let entry = all.get_mut(&hash(cookie)).filter(|entry| entry.is_live(now))?;
        if is_activity {
            entry.used = now;
        }
        Some(Arc::clone(&entry.session))
    }

    pub(crate) fn end(&self, cookie: &str) {
        lock(&self.0).remove(&hash(cookie));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(user: &str) -> Session {
        Session {
            user: user.into(),
            signer: SigV4Signer::new("", "", ""),
            is_temporary: false,
            token: String::new(),
            generation: None,
            hidden: Vec::new(),
            may_see_health: false.into(),
            message: Mutex::default(),
        }
    }

    #[test]
    fn a_session_ends_after_an_idle_hour_or_twelve_busy_ones() {
        for (is_activity, minutes) in [(false, 60), (true, 720)] {
            let sessions = Sessions::default();
            sessions.add("cookie", of("ann"), Duration::ZERO);
            let has_ended =
                |minute: &u64| sessions.get("cookie", Duration::from_mins(*minute), is_activity).is_none();
            assert_eq!((0..1000).find(has_ended), Some(minutes));
        }
    }

    #[test]
    fn many_sessions_of_one_user_end_only_that_users() {
        let sessions = Sessions::default();
        for second in 0..100 {
            sessions.add(
                &second.to_string(),
                of(if second == 0 { "ann" } else { "ben" }),
                Duration::from_secs(second),
            );
        }
        assert_eq!(
            ["0", "79", "80"].map(|cookie| sessions.get(cookie, Duration::ZERO, false).is_some()),
            [true, false, true]
        );
    }
}
