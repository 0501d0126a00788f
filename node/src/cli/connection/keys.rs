//! The credentials that commands sign with, read from the same places as the AWS CLI
//! (<https://docs.aws.amazon.com/cli/latest/userguide/cli-configure-files.html>).

use anyhow::{Context, anyhow};
use ashlar_member::text_file;
use std::{ffi::OsString, path::PathBuf};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli) struct Keys {
    pub(in crate::cli) access_key: String,
    pub(in crate::cli) secret_key: String,
    /// Of temporary credentials.
    pub(in crate::cli) token: Option<String>,
}

/// Reads the environment first, then the profile's section of the credentials file.
pub(in crate::cli) fn find(variable: &dyn Fn(&str) -> Option<OsString>) -> anyhow::Result<Keys> {
    let text = |name: &str| variable(name).and_then(|value| value.into_string().ok());
    if let (Some(access_key), Some(secret_key)) = (text("AWS_ACCESS_KEY_ID"), text("AWS_SECRET_ACCESS_KEY")) {
        return Ok(Keys { access_key, secret_key, token: text("AWS_SESSION_TOKEN") });
    }
    let of_home = || Some(PathBuf::from(variable("HOME")?).join(".aws/credentials"));
    let file = variable("AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from).or_else(of_home);
    let profile = text("AWS_PROFILE").unwrap_or_else(|| "default".to_owned());
    let missing = || {
        anyhow!(
            "no credentials found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or set AWS_PROFILE to \
             a profile that has them"
        )
    };
    let file = file.filter(|file| file.exists()).ok_or_else(missing)?;
    let content = text_file::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
    section(&content, &profile)
        .with_context(|| format!("{} has no keys for the profile {profile}", file.display()))
}

fn section(content: &str, profile: &str) -> Option<Keys> {
    let lines = content.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';']));
    let is_head = |line: &&str| line.starts_with('[') && line.ends_with(']');
    let own = lines
        .skip_while(|line| !is_head(line) || line[1..line.len() - 1].trim() != profile)
        .skip(1)
        .take_while(|line| !is_head(line));
    let fields: Vec<(&str, &str)> = own
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.trim(), value.trim()))
        .collect();
    let value = |name: &str| {
        fields
            .iter()
            .find(|(known, _)| known.eq_ignore_ascii_case(name))
            .map(|(_, value)| (*value).to_owned())
    };
    Some(Keys {
        access_key: value("aws_access_key_id")?,
        secret_key: value("aws_secret_access_key")?,
        token: value("aws_session_token"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_from_the_environment_or_a_profile() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("credentials");
        let content = "; mine\r\n[default]\r\naws_access_key_id = A\r\naws_secret_access_key = s/+=\r\n\r\n\
                       [ store ]\nregion = x\nAWS_ACCESS_KEY_ID=B\naws_secret_access_key=t\n[empty]\n";
        std::fs::write(&file, content).unwrap();
        let keys = |variables: &[(&str, &str)]| {
            let file = file.clone().into_os_string();
            find(&|name| match name {
                "AWS_SHARED_CREDENTIALS_FILE" => Some(file.clone()),
                name => {
                    variables.iter().find(|(known, _)| *known == name).map(|(_, value)| OsString::from(value))
                }
            })
            .map(|keys| format!("{} {}", keys.access_key, keys.secret_key))
        };
        assert_eq!(keys(&[]).unwrap(), "A s/+=");
        assert_eq!(keys(&[("AWS_PROFILE", "store")]).unwrap(), "B t");
        assert_eq!(keys(&[("AWS_ACCESS_KEY_ID", "C"), ("AWS_SECRET_ACCESS_KEY", "u")]).unwrap(), "C u");
        for absent in ["empty", "other"] {
            let message = keys(&[("AWS_PROFILE", absent)]).unwrap_err().to_string();
            assert!(message.contains(absent), "{message}");
        }
    }
}
