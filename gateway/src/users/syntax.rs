//! The syntax of new user ids, policy names and keys. Names that exist already are never checked.

use ashlar_member::cluster::error::ChangeError;
use ashlar_s3api::auth::ANONYMOUS_USER_ID;
use ashlar_types::service::User;

/// As IAM's policy names.
const NAME_LEN_MAX: usize = 128;
const TEXT_LEN_MAX: usize = 256;
const NAME_SIGNS: &str = "+=,.@_-";
/// `/`, `,` and `=` separate the parts of an Authorization header.
const ACCESS_KEY_SIGNS: &str = "+.@_-";

pub fn user_id(id: &str) -> Result<(), ChangeError> {
    if id == ANONYMOUS_USER_ID {
        return Err(ChangeError::Invalid("this id is reserved for anonymous requests".into()));
    }
    name("a user id", id, NAME_SIGNS)
}

pub fn group_name(group: &str) -> Result<(), ChangeError> {
    name("a group name", group, NAME_SIGNS)
}

pub fn provider_name(provider: &str) -> Result<(), ChangeError> {
    name("a provider name", provider, "._-")
}

pub fn policy_name(policy: &str) -> Result<(), ChangeError> {
    name("a policy name", policy, NAME_SIGNS)
}

/// An empty id is accepted, and a key is then generated.
pub fn access_key(id: &str) -> Result<(), ChangeError> {
    if id.is_empty() { Ok(()) } else { name("an access key", id, ACCESS_KEY_SIGNS) }
}

pub fn secret_key(secret: &str) -> Result<(), ChangeError> {
    text("a secret key", secret)
}

pub fn names(user: &User) -> Result<(), ChangeError> {
    text("a display name", &user.display_name)?;
    text("an email address", &user.email)
}

pub fn text(what: &str, text: &str) -> Result<(), ChangeError> {
    if text.len() > TEXT_LEN_MAX || text.contains(char::is_control) {
        return Err(ChangeError::Invalid(format!(
            "{what} must have at most {TEXT_LEN_MAX} bytes and no control characters"
        )));
    }
    Ok(())
}

fn name(what: &str, name: &str, signs: &str) -> Result<(), ChangeError> {
    let problem = match name.chars().find(|sign| !sign.is_ascii_alphanumeric() && !signs.contains(*sign)) {
        Some(sign) => format!("contains {sign:?}"),
        None if name.starts_with('-') => "begins with `-`".to_owned(),
        None if !(1..=NAME_LEN_MAX).contains(&name.len()) => format!("has {} characters", name.len()),
        None => return Ok(()),
    };
    Err(ChangeError::Invalid(format!(
        "{what} must be 1 to {NAME_LEN_MAX} ASCII letters, digits and `{signs}`, and must not begin with \
         `-`; this one {problem}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_names_are_short_and_plain() {
        for good in ["a", "ann.lee@example.net", "svc_backup-2", &"x".repeat(128)] {
            assert!(user_id(good).is_ok() && policy_name(good).is_ok() && access_key(good).is_ok(), "{good}");
        }
        for bad in ["a b", "a\n", "\u{1b}[2J", "a/b", "*", "-x", "\u{e9}", &"x".repeat(129)] {
            assert!(
                user_id(bad).is_err() && policy_name(bad).is_err() && access_key(bad).is_err(),
                "{bad:?}"
            );
        }
        assert!(user_id("").is_err() && user_id(ANONYMOUS_USER_ID).is_err() && access_key("a,b").is_err());
        assert!(user_id("a\u{1b}").unwrap_err().to_string().ends_with("contains '\\u{1b}'"));
        assert!(text("it", "Ann L\u{e9}e").is_ok() && secret_key("secret\r").is_err());
    }
}
