//! `ashlar policy explain`: which statement or rule decides a request.

use crate::cli::{Admin, print_json};
use ashlar_proto::admin as wire;
use clap::Args;

#[derive(Args)]
pub(in crate::cli) struct Explain {
    /// ID of the user.
    #[arg(long, required_unless_present = "key", conflicts_with = "key")]
    user: Option<String>,
    /// Explain it for this access key or service account instead.
    #[arg(long, value_name = "ACCESS_KEY")]
    key: Option<String>,
    /// Action, such as s3:GetObject or admin:Status.
    action: String,
    /// BUCKET or BUCKET/KEY, also as an ARN or s3:// URI. For a listing, KEY is the prefix.
    #[arg(default_value = "*")]
    resource: String,
    /// Assume this client address. Default: none.
    #[arg(long, value_name = "IP")]
    source_ip: Option<String>,
    /// Assume a connection without TLS.
    #[arg(long)]
    http: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Explain {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let Self { user, key, action, resource, source_ip, http, admin } = self;
        let [user, access_key, source_ip] = [user, key, source_ip].map(Option::unwrap_or_default);
        let reply = admin
            .ask(wire::ExplainPolicyRequest {
                user,
                access_key,
                action,
                resource,
                source_ip,
                without_tls: http,
            })
            .await?;
        if admin.json {
            return print_json(&reply);
        }
        println!("{}: {}", reply.decision, reply.reason);
        for wire::MatchedStatement { policy, statement, sid, effect, applies, open_conditions } in
            &reply.statements
        {
            let sid = if sid.is_empty() { String::new() } else { format!(" ({sid})") };
            let outcome = if *applies {
                "applies".to_owned()
            } else {
                format!("depends on {}", open_conditions.join(", "))
            };
            println!("  {effect:<5}  {policy}, statement {statement}{sid}: {outcome}");
        }
        Ok(())
    }
}
