//! The claims of a login that fit a session token, and the way back to the groups that do not.
//!
//! Such groups stay in the user's recorded login, and the token has their digest. They count only while the digest
//! matches, so a later login with other groups can neither widen an earlier session nor lift its Denies.

use ashlar_types::identity::Login;

/// Bytes of one claim's values in a token. Proxies limit a header to 8 KiB.
pub(super) const CLAIM_LEN_MAX: usize = 1500;
/// Bytes of the groups claim in a recorded login or a service account. It holds the 200 groups that Entra ID can send.
pub(super) const RECORDED_GROUPS_LEN_MAX: usize = 8192;
/// The claim with the digest. It is no condition key.
const DIGEST: &str = "groups-digest";

fn is_groups(key: &str) -> bool {
    key.ends_with(":groups")
}

fn len(values: &[String]) -> usize {
    values.iter().map(|value| value.len() + 1).sum()
}

fn groups_of(login: &mut Login) -> Option<&mut Option<Vec<String>>> {
    login.claims.iter_mut().find(|(key, _)| is_groups(key)).map(|(_, values)| values)
}

fn digest_claim(groups: &[String]) -> (String, Option<Vec<String>>) {
    let (mut sorted, mut hasher) = (Vec::from_iter(groups), blake3::Hasher::new());
    sorted.sort();
    for group in sorted {
        hasher.update(&(group.len() as u64).to_le_bytes()).update(group.as_bytes());
    }
    (DIGEST.to_owned(), Some(vec![hasher.finalize().to_string()]))
}

/// Drops the values of each claim that is too long.
pub(super) fn limit(claims: &mut [(String, Option<Vec<String>>)], groups_len_max: usize) {
    for (key, values) in claims {
        values.take_if(|values| len(values) > if is_groups(key) { groups_len_max } else { CLAIM_LEN_MAX });
    }
}

/// The login as its session token has it.
pub(super) fn for_token(mut login: Login) -> Login {
    let taken = groups_of(&mut login).and_then(|groups| groups.take_if(|groups| len(groups) > CLAIM_LEN_MAX));
    login.claims.extend(taken.as_deref().map(digest_claim));
    login
}

pub(super) fn lacks_groups(login: &Login) -> bool {
    login.claims.iter().any(|(key, values)| is_groups(key) && values.is_none())
}

/// Undoes [`for_token`], if the login had exactly these groups.
pub(super) fn restore_groups(login: &mut Login, recorded: &[String]) {
    if len(recorded) <= RECORDED_GROUPS_LEN_MAX
        && login.claims.pop_if(|claim| *claim == digest_claim(recorded)).is_some()
        && let Some(groups) = groups_of(login)
    {
        *groups = Some(recorded.to_vec());
    }
}
