//! Clients that trust the certificate of `ashlar dev --tls` reach it, and a new certificate reaches them while it runs.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    client::{self, check_whole},
    content::Content,
    dev::Dev,
    process::Signal,
    story::Story,
    tunnel::{Trust, Tunnel},
    until::{Probe, until},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{CertificateParams, KeyPair};
use std::{path::Path, time::Duration};

const BUCKET: &str = "secured";
const KEY: &str = "key";
const LEN: u64 = 5 << 20;
/// It is asked to look at its files.
const TAKEN_UP_WITHIN: Duration = Duration::from_secs(20);

pub(crate) async fn run(story: &Story) -> Result<()> {
    let data = story.dir().join("data");
    let dev = Dev::prepare(data.clone(), &story.dir().join("dev"), 1, &["--tls"])?;
    let running = dev.start().await?;
    let url = running.node()?.s3.clone();
    let certificate = data.join("s3-cert.pem");
    let content = Content::new(story.random().next(), LEN);

    let old = Trust::of(&url, &certificate)?;
    let tunnel = Tunnel::open(old.clone()).await?;
    let client = running.client_at(tunnel.url());
    client::create_bucket(&client, BUCKET).await?;
    client::put_now(&client, BUCKET, KEY, content).await?;
    check_whole(&client, BUCKET, KEY, content).await?;

    replace(&certificate, &data.join("s3-key.pem"))?;
    let new = Trust::of(&url, &certificate)?;
    ensure!(new.connect().await.is_err(), "a new certificate is served before anybody looked at it");
    running.signal(Signal::Hangup)?;
    until("the new certificate to be served", TAKEN_UP_WITHIN, async || {
        Ok(match new.connect().await {
            Ok(_) => Probe::Done(()),
            Err(error) => Probe::NotYet(format!("{error:#}")),
        })
    })
    .await?;
    ensure!(old.connect().await.is_err(), "the old certificate is still served");
    let tunnel = Tunnel::open(new.clone()).await?;
    check_whole(&running.client_at(tunnel.url()), BUCKET, KEY, content).await?;
    running.stop(Signal::Term).await?;

    // It is kept by the next run.
    let running = dev.start().await?;
    new.connect().await.context("after a restart")?;
    running.stop(Signal::Term).await
}

/// With another pair for the same machine.
fn replace(certificate: &Path, key: &Path) -> Result<()> {
    let pair = KeyPair::generate()?;
    let made = CertificateParams::new(vec!["127.0.0.1".to_owned()])?.self_signed(&pair)?;
    for (path, label, der) in
        [(certificate, "CERTIFICATE", made.der().to_vec()), (key, "PRIVATE KEY", pair.serialize_der())]
    {
        let text = format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der));
        std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}
