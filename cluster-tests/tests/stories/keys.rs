//! Encryption keys: objects are unreadable without their key and readable once it is back, and a new key
//! replaces the old one without rewriting data; with a passphrase, keys are stored encrypted. After a
//! restart, a bucket's access log shows its requests and the audit log shows who changed it.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    cli,
    client::{self, judge},
    content::Content,
    dev::Dev,
    process::Signal,
    story::Story,
    until::{Probe, until},
};
use aws_sdk_s3::{
    Client,
    primitives::ByteStream,
    types::{BucketLoggingStatus, LoggingEnabled, ServerSideEncryption},
};
use std::{fs, path::Path, time::Duration};

const PHOTOS: &str = "photos";
const PASSPHRASE: &str = "correct horse battery\n";
const LOGS: &str = "logs";
const DELIVERED_WITHIN: Duration = Duration::from_secs(60);
const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:PutObject",
    "Principal": {"Service": "logging.s3.amazonaws.com"}, "Resource": "arn:aws:s3:::logs/web/*"}]}"#;

pub(crate) async fn run(story: &Story) -> Result<()> {
    let mut random = story.random();
    let data = story.dir().join("data");
    let dev = Dev::prepare(data.clone(), &story.dir().join("dev"), 1, &[])?;
    let contents = [5000, 100_000, 3 << 20].map(|len| Content::new(random.next(), len));
    let running = dev.start().await?;
    let client = running.client()?;
    for bucket in [PHOTOS, LOGS] {
        client::create_bucket(&client, bucket).await?;
    }
    let plain = judge(client.put_object().bucket(PHOTOS).key("plain").send().await)?.acked()?;
    ensure!(plain.server_side_encryption().is_none(), "a new store encrypts what nobody asked it to");
    log_requests(&client).await?;
    for (number, content) in contents.iter().enumerate() {
        let put = client.put_object().bucket(PHOTOS).key(number.to_string());
        let put =
            put.body(ByteStream::from(content.bytes())).server_side_encryption(ServerSideEncryption::Aes256);
        judge(put.send().await)?.acked()?;
    }
    let copy = story.dir().join("keys");
    let copy = copy.to_str().context("a path is text")?;
    cli::admin(&running.node()?.admin, &["key", "backup", copy]).await?;
    running.stop(Signal::Term).await?;

    let keys = data.join("keys");
    fs::remove_file(&keys)?;
    let running = dev.start().await?;
    let refused = running.exact_client()?.get_object().bucket(PHOTOS).key("0").send().await;
    let refused = refused.err().context("it was read without its key")?;
    ensure!(format!("{refused:?}").contains("key_file"), "{refused:?}");
    running.stop(Signal::Term).await?;

    // The new key first, then the old one.
    fs::write(&keys, fs::read_to_string(&keys)? + &fs::read_to_string(copy)?)?;
    let running = dev.start().await?;
    check(&running.client()?, &contents).await.context("with both keys")?;
    let rewrapped = cli::admin(&running.node()?.admin, &["key", "rewrap"]).await?;
    ensure!(cli::number(&rewrapped, "rewrapped")? == contents.len() as u64, "{rewrapped}");
    the_log_is_delivered(&running.client()?).await?;
    running.stop(Signal::Term).await?;

    let new = fs::read_to_string(&keys)?.lines().next().context("there is no key")?.to_owned();
    fs::write(&keys, new)?;
    let running = dev.start().await?;
    check(&running.client()?, &contents).await.context("with the new key alone")?;
    running.stop(Signal::Term).await?;
    the_keys_are_encrypted(&dev, &keys, &contents).await?;

    let audit = data.join("node-1/data/audit.log");
    let text = fs::read_to_string(&audit)?;
    ensure!(text.contains("\"photos\"") && text.contains("SetBucketDocument"), "{text}");
    let verify = async || cli::run(["audit".as_ref(), "verify".as_ref(), audit.as_os_str()]).await;
    ensure!(verify().await?.status.success(), "the audit log is not as it was written");
    fs::write(&audit, text.replacen("photos", "phot0s", 1))?;
    ensure!(!verify().await?.status.success(), "nobody missed the line that was changed");
    Ok(())
}

async fn the_keys_are_encrypted(dev: &Dev, keys: &Path, contents: &[Content]) -> Result<()> {
    let key = ["key".as_ref(), "seal".as_ref(), keys.as_os_str()];
    ensure!(cli::run_typing(key, PASSPHRASE).await?.status.success(), "the keys are not encrypted");
    let running = dev.start().await?;
    let client = running.exact_client()?;
    let get = client.get_object().bucket(PHOTOS).key("0").send().await;
    let put =
        client.put_object().bucket(PHOTOS).key("new").server_side_encryption(ServerSideEncryption::Aes256);
    for refused in [format!("{:?}", get.err()), format!("{:?}", put.send().await.err())] {
        ensure!(refused.contains("ashlar key unlock"), "{refused}");
    }
    let admin = &running.node()?.admin;
    let unlock = ["key".as_ref(), "unlock".as_ref(), "--admin".as_ref(), admin.as_os_str()];
    ensure!(!cli::run_typing(unlock, "another one\n").await?.status.success(), "any passphrase does it");
    let unlocked = cli::run_typing(unlock, PASSPHRASE).await?;
    ensure!(unlocked.status.success(), "{}", String::from_utf8_lossy(&unlocked.stderr));
    check(&running.client()?, contents).await.context("with unlocked keys")?;
    running.stop(Signal::Term).await?;
    Ok(())
}

async fn check(client: &Client, contents: &[Content]) -> Result<()> {
    for (number, content) in contents.iter().enumerate() {
        client::check_whole(client, PHOTOS, &number.to_string(), *content).await?;
    }
    Ok(())
}

async fn log_requests(client: &Client) -> Result<()> {
    judge(client.put_bucket_policy().bucket(LOGS).policy(POLICY).send().await)?.acked()?;
    let enabled = LoggingEnabled::builder().target_bucket(LOGS).target_prefix("web/").build()?;
    let status = BucketLoggingStatus::builder().logging_enabled(enabled).build();
    judge(client.put_bucket_logging().bucket(PHOTOS).bucket_logging_status(status).send().await)?.acked()?;
    Ok(())
}

/// What was written down before a restart comes soon after it.
async fn the_log_is_delivered(client: &Client) -> Result<()> {
    until("the access log to be delivered", DELIVERED_WITHIN, async || {
        let listed = judge(client.list_objects_v2().bucket(LOGS).send().await)?.acked()?;
        for key in listed.contents().iter().filter_map(|object| object.key()) {
            let piece = judge(client.get_object().bucket(LOGS).key(key).send().await)?.acked()?;
            let text = piece.body.collect().await?.to_vec();
            if String::from_utf8_lossy(&text).contains(" REST.PUT.OBJECT 2 ") {
                return Ok(Probe::Done(()));
            }
        }
        Ok(Probe::NotYet("no piece has the uploads".to_owned()))
    })
    .await
}
