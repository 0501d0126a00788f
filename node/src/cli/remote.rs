//! `ashlar remote`: the other S3 stores that buckets are replicated to.

use super::{
    Admin, print_json, print_taken, print_updated, print_warnings, s3_uri, service_account::read_text,
};
use ashlar_member::{
    size::{parse_size, show_size},
    text_file::read_certificates,
};
use ashlar_proto::admin as wire;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Subcommand)]
pub(super) enum Remote {
    /// Register another Ashlar cluster, MinIO, or any S3 store.
    #[command(visible_alias = "create")]
    Add(Box<Add>),
    /// List all remotes with the buckets that are allowed for them, without secret keys.
    #[command(visible_alias = "ls")]
    List(Admin),
    /// Check that a remote answers and accepts its keys.
    Test {
        /// Remote name.
        name: String,
        #[command(flatten)]
        admin: Admin,
    },
    /// Let the users who configure a bucket replicate it to one bucket of a remote.
    Allow {
        /// Bucket name, or s3://BUCKET.
        #[arg(value_parser = s3_uri::bucket)]
        bucket: String,
        /// The destination.
        #[arg(long, value_name = "REMOTE/BUCKET")]
        to: String,
        /// Also let their rules delete versions there by id.
        #[arg(long, conflicts_with = "revoke")]
        deletes: bool,
        /// Take the permission back. Pending versions then wait.
        #[arg(long)]
        revoke: bool,
        #[command(flatten)]
        admin: Admin,
    },
    /// Remove a remote that no bucket replicates to.
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Remote name.
        name: String,
        /// Remove it even if buckets replicate to it. Their versions then wait.
        #[arg(long)]
        force: bool,
        /// Succeed even if the remote does not exist.
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        admin: Admin,
    },
}

#[derive(Args)]
pub(super) struct Add {
    /// Remote name.
    name: String,
    /// Its S3 endpoint, https://HOST:PORT.
    url: String,
    /// The access key to sign with.
    #[arg(long, value_name = "ID")]
    access_key: String,
    /// Read the secret key from this file.
    #[arg(long, value_name = "FILE")]
    secret_file: PathBuf,
    /// Read the session token of temporary keys from this file. Renew them with --replace.
    #[arg(long, value_name = "FILE")]
    session_token_file: Option<PathBuf>,
    /// Name the bucket in the host, as in BUCKET.HOST, instead of in the path.
    #[arg(long)]
    virtual_hosted: bool,
    /// The kind of store. Default: ask the remote.
    #[arg(long, value_parser = ["ashlar", "minio", "s3"])]
    kind: Option<String>,
    /// The region to sign for, unless the store names another. Default: us-east-1.
    #[arg(long)]
    region: Option<String>,
    /// Trust these certificates (PEM or DER) of a CA or of the server, instead of the system's.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// Send at most so many bytes a second from all nodes together, for example 100MiB.
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| parse_size(text.trim_end_matches("/s")))]
    bandwidth: Option<u64>,
    /// Replace all settings of an existing remote. Its allowed buckets stay.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    admin: Admin,
}

impl Remote {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Add(add) => add.run().await,
            Self::List(admin) => {
                let reply = admin.ask(wire::ListRemotesRequest::default()).await?;
                if admin.json {
                    return print_json(&reply);
                }
                if reply.remotes.is_empty() {
                    eprintln!("there are no remotes; `ashlar remote add` registers one");
                }
                reply.remotes.iter().for_each(print_remote);
                Ok(())
            }
            Self::Test { name, admin } => {
                let reply = admin.ask(wire::TestRemoteRequest { name }).await?;
                print_warnings(&reply.warnings);
                if admin.json {
                    return print_json(&reply);
                }
                println!("the remote answers and accepts its keys");
                Ok(())
            }
            Self::Allow { bucket, to, deletes, revoke, admin } => {
                let updated = admin.change(wire::AllowRemoteRequest { bucket, to, revoke, deletes }).await?;
                anyhow::ensure!(
                    updated.changed || !revoke,
                    "it was not allowed; `ashlar remote list` shows what is"
                );
                print_updated(&admin, &updated, "it is allowed already")
            }
            Self::Remove { name, force, if_exists, admin } => print_taken(
                &admin,
                admin.change(wire::DeleteRemoteRequest { name, force }).await,
                if_exists,
                "no such remote",
            ),
        }
    }
}

impl Add {
    async fn run(self) -> anyhow::Result<()> {
        let remote = wire::Remote {
            name: self.name,
            url: self.url,
            kind: self.kind.unwrap_or_default(),
            region: self.region.unwrap_or_default(),
            access_key: self.access_key,
            ca: self.ca_file.map(|file| read_certificates(&file)).transpose()?.unwrap_or_default(),
            bandwidth: self.bandwidth.unwrap_or(0),
            allowed: Vec::new(),
            virtual_hosted: self.virtual_hosted,
        };
        let token = self.session_token_file.map(|file| read_text(&file)).transpose()?;
        let session_token = token.as_deref().unwrap_or_default().trim().to_owned();
        anyhow::ensure!(
            token.is_none() || !session_token.is_empty(),
            "the file of the session token is empty"
        );
        let secret = read_text(&self.secret_file)?.trim().to_owned();
        let reply = self
            .admin
            .change(wire::PutRemoteRequest {
                remote: Some(remote),
                secret,
                session_token,
                replace: self.replace,
            })
            .await?;
        print_warnings(&reply.warnings);
        if self.admin.json {
            return print_json(&reply);
        }
        reply.remote.iter().for_each(print_remote);
        Ok(())
    }
}

fn print_remote(remote: &wire::Remote) {
    println!("{}", remote.name);
    println!(
        "  URL         {} ({}{})",
        remote.url,
        remote.kind,
        if remote.virtual_hosted { ", virtual-hosted" } else { "" }
    );
    println!("  access key  {}", remote.access_key);
    if remote.bandwidth > 0 {
        println!("  bandwidth   {}/s", show_size(remote.bandwidth));
    }
    for wire::AllowedBucket { bucket, to, deletes, .. } in &remote.allowed {
        println!(
            "  allowed     {} to arn:minio:replication::{}:{to}{}",
            bucket,
            remote.name,
            if *deletes { ", with deletes" } else { "" }
        );
    }
}
