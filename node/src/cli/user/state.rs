//! `ashlar user`: disabling users and keys, revoking sessions, default rights and MFA devices.

use crate::cli::{Admin, print_json, print_taken, print_updated};
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub(in crate::cli) enum State {
    /// Reject a user's keys and logins until the user is enabled again, and end the user's sessions.
    Disable(OfUser),
    /// Accept a disabled user again.
    Enable(OfUser),
    /// End all current sessions of a user. Keys and service accounts keep working.
    RevokeSessions {
        /// User ID.
        #[arg(required_unless_present = "all", conflicts_with = "all")]
        id: Option<String>,
        /// End the sessions of all users, by replacing the secret that seals them.
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        admin: Admin,
    },
    /// Set whether a user without policies may create buckets and use their own.
    DefaultRights {
        #[command(flatten)]
        user: OfUser,
        /// Whether the user has these rights.
        #[arg(value_parser = ["on", "off"])]
        state: String,
    },
    /// Manage a user's device for MFA delete.
    #[command(subcommand)]
    Mfa(Mfa),
}

#[derive(Subcommand)]
pub(in crate::cli) enum Mfa {
    /// Create a TOTP device and print its secret for an authenticator app.
    Add(OfUser),
    /// Remove the device. Buckets with MFA delete stay protected, and need a new device.
    #[command(visible_aliases = ["rm", "delete"])]
    Remove(OfUser),
}

#[derive(Args)]
pub(in crate::cli) struct OfUser {
    /// User ID.
    id: String,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(in crate::cli) struct OfKey {
    /// Access key, as `ashlar user list` shows it.
    access_key: String,
    #[command(flatten)]
    admin: Admin,
}

impl State {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Disable(user) => user.set(Some(true), None, "the user is already disabled").await,
            Self::Enable(user) => user.set(Some(false), None, "the user is already enabled").await,
            Self::DefaultRights { user, state } => {
                user.set(None, Some(state == "on"), &format!("default rights are already {state}")).await
            }
            Self::RevokeSessions { id, all, admin } => {
                let updated =
                    admin.change(wire::RevokeSessionsRequest { user: id.unwrap_or_default(), all }).await?;
                print_updated(&admin, &updated, "there are no sessions")
            }
            Self::Mfa(Mfa::Remove(OfUser { id: user, admin })) => print_taken(
                &admin,
                admin.change(wire::RemoveMfaDeviceRequest { user }).await,
                false,
                "the user has no MFA device",
            ),
            Self::Mfa(Mfa::Add(OfUser { id: user, admin })) => {
                let device = admin.change(wire::AddMfaDeviceRequest { user }).await?;
                if admin.json {
                    return print_json(&device);
                }
                println!("serial number  {}", device.serial);
                println!("secret         {}    (shown once)", device.secret);
                println!("URI            {}", device.uri);
                Ok(())
            }
        }
    }
}

impl OfUser {
    async fn set(
        self,
        disabled: Option<bool>,
        default_rights: Option<bool>,
        already: &str,
    ) -> anyhow::Result<()> {
        let updated =
            self.admin.change(wire::SetUserStateRequest { user: self.id, disabled, default_rights }).await?;
        print_updated(&self.admin, &updated, already)
    }
}

impl OfKey {
    pub(super) async fn set_disabled(self, disabled: bool) -> anyhow::Result<()> {
        let updated =
            self.admin.change(wire::SetAccessKeyStateRequest { id: self.access_key, disabled }).await?;
        print_updated(
            &self.admin,
            &updated,
            if disabled { "the key is already disabled" } else { "the key is already enabled" },
        )
    }
}
