//! The cluster settings that change how the S3 port answers. The node stores them; none applies until it is set.

const ON: &str = "on";
/// The default of every one of them.
pub const OFF: &str = "off";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreSetting {
    /// Origins with at most one `*` each, separated by commas.
    CorsOrigins,
    NewBucketAcls,
    /// Twelve digits.
    AccountId,
    MinioAdminOverHttp,
}

impl StoreSetting {
    pub const ALL: [Self; 4] =
        [Self::CorsOrigins, Self::NewBucketAcls, Self::AccountId, Self::MinioAdminOverHttp];

    pub const fn key(self) -> &'static str {
        match self {
            Self::CorsOrigins => "cors-origins",
            Self::NewBucketAcls => "new-bucket-acls",
            Self::AccountId => "account-id",
            Self::MinioAdminOverHttp => "minio-admin-over-http",
        }
    }

    /// The value as it is stored, or what is wrong with it.
    pub fn check(self, value: &str) -> Result<String, String> {
        let value = value.trim().to_ascii_lowercase();
        match (self, value.as_str()) {
            (_, OFF | "none" | "false") => Ok(OFF.to_owned()),
            (Self::NewBucketAcls | Self::MinioAdminOverHttp, ON | "true") => Ok(ON.to_owned()),
            (Self::NewBucketAcls | Self::MinioAdminOverHttp, _) => {
                Err(format!("invalid value `{value}`: use on or off"))
            }
            (Self::AccountId, id) if id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_digit()) => {
                Ok(value)
            }
            (Self::AccountId, _) => Err(format!("invalid value `{value}`: use 12 digits, or off")),
            (Self::CorsOrigins, "") => {
                Err("give origins such as https://app.example.com, `*`, or off".to_owned())
            }
            (Self::CorsOrigins, list) => {
                let origins = list.split([',', ' ']).filter(|text| !text.is_empty()).map(origin);
                Ok(origins.collect::<Result<Vec<_>, _>>()?.join(","))
            }
        }
    }
}

/// An origin as browsers send it: without a path or a default port.
fn origin(given: &str) -> Result<&str, String> {
    let text = given.trim_end_matches('/');
    let is_host = |host: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
        // `*example.com` would cover other people's domains.
        let name = host.strip_prefix("*.").or(host.strip_suffix(":*")).unwrap_or(host);
        let port = name.rsplit_once(':').map(|(_, port)| port).filter(|_| !name.ends_with(']'));
        !name.is_empty()
            && name.bytes().all(is_allowed)
            && port.is_none_or(|port| port.parse::<u16>().is_ok())
    };
    match text.split_once("://") {
        None if text == "*" => Ok(text),
        Some(("http", host)) if is_host(host) => Ok(text.strip_suffix(":80").unwrap_or(text)),
        Some(("https", host)) if is_host(host) => Ok(text.strip_suffix(":443").unwrap_or(text)),
        // The schemes of mobile and desktop applications.
        Some((scheme, host)) if is_host(scheme) && !scheme.contains('*') && is_host(host) => Ok(text),
        _ => Err(format!(
            "`{given}` is not an origin: write SCHEME://HOST[:PORT] in ASCII with no path, '*' for all, or off. \
             HOST may begin with `*.`, or PORT may be `*`"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_are_stored_as_browsers_send_them() {
        let check = |value| StoreSetting::CorsOrigins.check(value);
        assert_eq!(
            check("HTTPS://App.example:443/, http://*.example:8080 tauri://localhost").unwrap(),
            "https://app.example,http://*.example:8080,tauri://localhost"
        );
        assert_eq!(check("http://localhost:* http://[::1]").unwrap(), "http://localhost:*,http://[::1]");
        assert_eq!([check("*").unwrap(), check("none").unwrap()], ["*", OFF]);
        for wrong in [
            "",
            "on",
            "app.example",
            "https://a.example/app",
            "https://*.*.example",
            "https://",
            "https://*example.com",
            "https://*",
            "http://a:99999",
        ] {
            assert!(check(wrong).is_err(), "{wrong}");
        }
    }
}
