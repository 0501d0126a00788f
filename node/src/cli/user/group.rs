//! `ashlar user group`: groups of users.

use super::UserId;
use crate::cli::{Admin, joined, print_json, print_taken, print_updated};
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub(in crate::cli) enum Group {
    /// Create an empty group. Give it rights with `ashlar policy attach --group`.
    Create(Named),
    /// List all groups with their policies and members.
    #[command(visible_alias = "ls")]
    List(Admin),
    /// Delete a group that has no members.
    #[command(visible_alias = "rm")]
    Delete {
        #[command(flatten)]
        named: Named,
        /// Succeed even if the group does not exist.
        #[arg(long)]
        if_exists: bool,
    },
    /// Deny the members of a group everything, until it is enabled or they leave it.
    Disable(Named),
    /// Give the members of a disabled group their rights back.
    Enable(Named),
    /// Add a user to a group. From then on, the user has only what policies allow.
    Add(Member),
    /// Remove a user from a group.
    Remove {
        #[command(flatten)]
        member: Member,
        /// Succeed even if the user is not in the group.
        #[arg(long)]
        if_exists: bool,
    },
}

#[derive(Args)]
pub(in crate::cli) struct Named {
    /// Group name.
    name: String,
    #[command(flatten)]
    admin: Admin,
}

#[derive(Args)]
pub(in crate::cli) struct Member {
    /// Group name.
    name: String,
    #[command(flatten)]
    user: UserId,
    #[command(flatten)]
    admin: Admin,
}

impl Group {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create(Named { name, admin }) => print_updated(
                &admin,
                &admin.change(wire::CreateUserGroupRequest { name }).await?,
                "the group exists",
            ),
            Self::Delete { named: Named { name, admin }, if_exists } => print_taken(
                &admin,
                admin.change(wire::DeleteUserGroupRequest { name }).await,
                if_exists,
                "no such group",
            ),
            Self::Disable(Named { name, admin }) => {
                let updated = admin.change(wire::SetUserGroupStateRequest { name, disabled: true }).await?;
                print_updated(&admin, &updated, "the group is already disabled")
            }
            Self::Enable(Named { name, admin }) => {
                let updated = admin.change(wire::SetUserGroupStateRequest { name, disabled: false }).await?;
                print_updated(&admin, &updated, "the group is already enabled")
            }
            Self::Add(Member { name: group, user, admin }) => {
                let updated = admin
                    .change(wire::SetGroupMemberRequest { group, user: user.get(), remove: false })
                    .await?;
                print_updated(&admin, &updated, "the user is already in the group")
            }
            Self::Remove { member: Member { name: group, user, admin }, if_exists } => {
                let updated =
                    admin.change(wire::SetGroupMemberRequest { group, user: user.get(), remove: true }).await;
                print_taken(&admin, updated, if_exists, "the user is not in the group")
            }
            Self::List(admin) => {
                let reply = admin.ask(wire::ListUserGroupsRequest::default()).await?;
                if admin.json {
                    return print_json(&reply);
                }
                for group in &reply.groups {
                    println!("{}{}", group.name, if group.disabled { " (disabled)" } else { "" });
                    println!("  policies  {}", joined(&group.policies));
                    println!("  members   {}", joined(&group.members));
                }
                Ok(())
            }
        }
    }
}
