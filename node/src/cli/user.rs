//! `ashlar user`: users and their access keys.

mod group;
mod state;

use super::{Admin, joined, print_json, print_removed};
use anyhow::Context;
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub(super) enum User {
    /// Create a user with an access key, or add a key to an existing user.
    #[command(visible_alias = "add")]
    Create(CreateUser),
    /// List all users with their access keys and policies.
    #[command(visible_alias = "ls")]
    List(List),
    /// Show the access keys and policies of one user.
    #[command(visible_alias = "show")]
    Info(Info),
    /// Delete a user and their access keys. Fails if the user owns buckets.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete(DeleteUser),
    /// Add, disable and delete access keys.
    #[command(subcommand)]
    Key(Key),
    /// Manage groups of users, which share policies.
    #[command(subcommand)]
    Group(group::Group),
    #[command(flatten)]
    State(state::State),
}

#[derive(Args)]
pub(super) struct CreateUser {
    /// User ID, which S3 shows as Owner.ID: 1 to 128 letters, digits and `+=,.@_-`.
    #[arg(value_name = "ID", required_unless_present = "id", conflicts_with = "id")]
    name: Option<String>,
    /// Give the user ID as an option instead.
    #[arg(long)]
    id: Option<String>,
    /// Set the display name. Default: the user ID.
    #[arg(long, default_value = "", hide_default_value = true)]
    display_name: String,
    /// Set the email address, by which ACL grants can refer to the user.
    #[arg(long, default_value = "", hide_default_value = true)]
    email: String,
    /// Use this access key. Default: generated.
    #[arg(long, default_value = "", hide_default_value = true)]
    access_key: String,
    /// Use this secret key. Default: generated.
    #[arg(long, default_value = "", hide_default_value = true)]
    secret_key: String,
    /// Reuse the ID of a deleted user. The new user gets the objects, grants and policies that still refer to
    /// it.
    #[arg(long)]
    restore: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct List {
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct Info {
    /// User ID.
    id: String,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct DeleteUser {
    /// User ID.
    id: String,
    /// Succeed even if the user does not exist.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Subcommand)]
pub(super) enum Key {
    /// Add an access key to an existing user.
    #[command(visible_alias = "create")]
    Add(AddKey),
    /// Delete an access key. All nodes reject it within moments.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete(DeleteKey),
    /// Reject an access key, and the sessions made with it, until it is enabled again.
    Disable(state::OfKey),
    /// Accept a disabled access key again.
    Enable(state::OfKey),
}

#[derive(Args)]
struct UserId {
    /// ID of the user.
    #[arg(value_name = "USER", required_unless_present = "user", conflicts_with = "user")]
    id: Option<String>,
    /// Give the user as an option instead.
    #[arg(long)]
    user: Option<String>,
}

impl UserId {
    fn get(self) -> String {
        self.id.or(self.user).expect("the parser requires one of them")
    }
}

#[derive(Args)]
pub(super) struct AddKey {
    #[command(flatten)]
    user: UserId,
    /// Use this access key. Default: generated.
    #[arg(long, default_value = "", hide_default_value = true)]
    access_key: String,
    /// Use this secret key. Default: generated.
    #[arg(long, default_value = "", hide_default_value = true)]
    secret_key: String,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(super) struct DeleteKey {
    /// Access key to delete, as `ashlar user list` shows it.
    access_key: String,
    /// Succeed even if the key does not exist.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    admin: Admin,
}

impl User {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create(command) => command.run().await,
            Self::List(command) => command.run().await,
            Self::Info(command) => command.run().await,
            Self::Group(command) => command.run().await,
            Self::State(command) => command.run().await,
            Self::Key(Key::Disable(key)) => key.set_disabled(true).await,
            Self::Key(Key::Enable(key)) => key.set_disabled(false).await,
            Self::Delete(DeleteUser { id, if_exists, admin }) => {
                print_removed(&admin, admin.change(wire::DeleteUserRequest { id }).await, if_exists)
            }
            Self::Key(Key::Add(AddKey { user, access_key, secret_key, admin })) => print_key(
                &admin,
                &admin.change(wire::AddAccessKeyRequest { user: user.get(), access_key, secret_key }).await?,
            ),
            Self::Key(Key::Delete(DeleteKey { access_key: id, if_exists, admin })) => {
                print_removed(&admin, admin.change(wire::DeleteAccessKeyRequest { id }).await, if_exists)
            }
        }
    }
}

impl CreateUser {
    async fn run(self) -> anyhow::Result<()> {
        let Self { name, id, display_name, email, access_key, secret_key, restore, admin } = self;
        let id = name.or(id).expect("the parser requires one of them");
        let request = wire::CreateUserRequest {
            id,
            display_name,
            email,
            access_key,
            secret_key,
            restore,
            no_default_rights: false,
        };
        print_key(&admin, &admin.change(request).await?)
    }
}

fn print_key(admin: &Admin, reply: &wire::CreateUserReply) -> anyhow::Result<()> {
    if admin.json {
        return print_json(reply);
    }
    println!("user        {}", reply.id);
    println!("access key  {}", reply.access_key);
    println!("secret key  {}    (shown once)", reply.secret_key);
    Ok(())
}

impl List {
    async fn run(self) -> anyhow::Result<()> {
        let reply = self.admin.ask(wire::ListUsersRequest::default()).await?;
        if self.admin.json {
            return print_json(&reply);
        }
        for user in &reply.users {
            println!(
                "{}  {}  {}{}",
                user.id,
                user.display_name,
                user.email,
                if user.disabled { "  (disabled)" } else { "" }
            );
            println!("  access keys  {}", keys(user));
            let policies = joined(&user.policies);
            println!("  policies     {policies}");
            if !user.groups.is_empty() {
                println!("  groups       {}", joined(&user.groups));
            }
        }
        Ok(())
    }
}

impl Info {
    async fn run(self) -> anyhow::Result<()> {
        let Self { id, admin } = self;
        let users = admin.ask(wire::ListUsersRequest::default()).await?.users;
        let user = users.into_iter().find(|user| user.id == id);
        let user = user.with_context(|| format!("no such user: {id}; `ashlar user list` shows all users"))?;
        if admin.json {
            return print_json(&user);
        }
        println!("user          {}", user.id);
        println!("display name  {}", user.display_name);
        println!("email         {}", if user.email.is_empty() { "none" } else { &user.email });
        println!("access keys   {}", keys(&user));
        println!("policies      {}", joined(&user.policies));
        println!("groups        {}", joined(&user.groups));
        let rights = if user.no_default_rights { ", without default rights" } else { "" };
        println!("state         {}{rights}", if user.disabled { "disabled" } else { "enabled" });
        if !user.provider.is_empty() {
            println!("provider      {}", user.provider);
        }
        if !user.mfa_serial.is_empty() {
            println!("MFA device    {}", user.mfa_serial);
        }
        Ok(())
    }
}

/// The user's keys, each with what sets it apart.
fn keys(user: &wire::User) -> String {
    let shown = user.access_keys.iter().map(|key| {
        let mark = |keys: &[String], text| if keys.contains(key) { text } else { "" };
        format!(
            "{key}{}{}",
            mark(&user.service_accounts, " (service account)"),
            mark(&user.disabled_keys, " (disabled)")
        )
    });
    joined(&shown.collect::<Vec<_>>())
}
