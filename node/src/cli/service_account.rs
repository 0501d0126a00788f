//! `ashlar service-account`: extra keys of a user, with fewer rights or an expiry.

use super::{Admin, connection::is_refusal, parse_duration, print_json, print_taken, print_warnings};
use anyhow::Context;
use ashlar_member::{text::utc_minute, text_file};
use ashlar_proto::admin as wire;
use clap::Subcommand;
use std::{path::PathBuf, time::Duration};

const PAGE_LEN: u32 = 500;

#[derive(Subcommand)]
pub(super) enum ServiceAccount {
    /// Create a service account and print its key. Every user can do this for themselves, with --endpoint.
    #[command(visible_alias = "add")]
    Create {
        /// The parent user. Default: the user who signs the request.
        #[arg(long)]
        user: Option<String>,
        /// Allow only what both this policy and the parent's rights allow.
        #[arg(long, value_name = "FILE")]
        policy: Option<PathBuf>,
        /// Expire after this time, for example 90d. Default: never, or the limit of the user's identity provider.
        #[arg(long, value_name = "TIME", value_parser = parse_duration)]
        expires_in: Option<Duration>,
        /// Say what the account is for.
        #[arg(long)]
        description: Option<String>,
        /// Use this access key. Default: generated.
        #[arg(long)]
        access_key: Option<String>,
        /// Use this secret key. Default: generated.
        #[arg(long)]
        secret_key: Option<String>,
        #[command(flatten)]
        admin: Admin,
    },
    /// List service accounts, without their secrets.
    #[command(visible_alias = "ls")]
    List {
        /// List those of this user. Default: the signer's, or all on the admin socket.
        #[arg(long)]
        user: Option<String>,
        #[command(flatten)]
        admin: Admin,
    },
    /// Delete a service account, which also ends its sessions.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// Access key of the service account.
        access_key: String,
        /// Succeed even if it does not exist.
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        admin: Admin,
    },
}

impl ServiceAccount {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { user, policy, expires_in, description, access_key, secret_key, admin } => {
                let document = policy.map(|path| read_text(&path)).transpose()?.unwrap_or_default();
                let (user, description) = (user.unwrap_or_default(), description.unwrap_or_default());
                let request = wire::CreateServiceAccountRequest {
                    user,
                    description,
                    document,
                    life_ms: millis(expires_in)?,
                    access_key,
                    secret_key,
                };
                print_new(&admin, &admin.change(request).await?)
            }
            Self::Delete { access_key, if_exists, admin } => {
                let deleted = admin.change(wire::DeleteServiceAccountRequest { access_key }).await;
                print_taken(&admin, deleted, if_exists, "no such service account")
            }
            Self::List { user, admin } => {
                let reply = list(&admin, user.unwrap_or_default()).await?;
                if admin.json {
                    return print_json(&reply);
                }
                for account in &reply.accounts {
                    let rights =
                        if account.document.is_empty() { "parent's rights" } else { "limited by a policy" };
                    let state = if account.disabled { ", disabled" } else { "" };
                    let wire::ServiceAccount { access_key, user, description, .. } = account;
                    println!(
                        "{access_key}  {user}  expires {}, {rights}{state}  {description}",
                        expiry(account.expires_ms)
                    );
                }
                Ok(())
            }
        }
    }
}

/// An empty file must not count as an option that was left out.
pub(super) fn read_text(path: &std::path::Path) -> anyhow::Result<String> {
    let text = text_file::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    anyhow::ensure!(!text.trim().is_empty(), "{} is empty", path.display());
    Ok(text)
}

/// 0 stands for no value on the wire, so it is no valid time.
pub(super) fn millis(time: Option<Duration>) -> anyhow::Result<u64> {
    anyhow::ensure!(time.is_none_or(|time| time.as_secs() > 0), "the time must be at least 1s");
    Ok(time.map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX)))
}

fn expiry(expires_ms: Option<u64>) -> String {
    expires_ms.map_or_else(|| "never".to_owned(), utc_minute)
}

pub(super) fn print_new(admin: &Admin, account: &wire::NewServiceAccount) -> anyhow::Result<()> {
    print_warnings(&account.warnings);
    if admin.json {
        return print_json(account);
    }
    println!("user        {}", account.user);
    println!("access key  {}", account.access_key);
    println!("secret key  {}    (shown once)", account.secret_key);
    println!("expires     {}", expiry(account.expires_ms));
    Ok(())
}

/// In pages, because the accounts of all users need not fit the node's memory.
async fn list(admin: &Admin, user: String) -> anyhow::Result<wire::ListServiceAccountsReply> {
    let page = |after, limit| wire::ListServiceAccountsRequest {
        user: user.clone(),
        after,
        limit,
        ..Default::default()
    };
    let mut all = match admin.ask(page(None, Some(PAGE_LEN))).await {
        // The S3 port of an older release refuses a field that it does not know.
        Err(error) if is_refusal(&error) => admin.ask(page(None, None)).await?,
        reply => reply?,
    };
    while !all.next.is_empty() {
        let more = admin.ask(page(Some(all.next), Some(PAGE_LEN))).await?;
        all.accounts.extend(more.accounts);
        all.next = more.next;
    }
    Ok(all)
}
