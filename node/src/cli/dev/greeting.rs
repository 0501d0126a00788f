//! The startup message of `ashlar dev`: endpoints, keys and commands to paste. It fits 80 columns.

use super::keys::Keys;
use crate::compose::node::Node;
use ashlar_member::config::CertificateFiles;
use ashlar_types::BucketName;
use std::path::Path;

/// The bucket in the example commands, if `--bucket` was not given.
const BUCKET: &str = "demo";

pub(super) fn greet(
    dir: &Path,
    nodes: &[Node],
    keys: &Keys,
    bucket: Option<&BucketName>,
    certificate: Option<&CertificateFiles>,
) {
    let endpoint = nodes[0].shared().advertised_s3();
    println!("Ashlar is up, with its data in {}. Ctrl-C stops it; the data stays.", dir.display());
    for node in nodes {
        println!("  {}", node.addresses().s3_url());
    }
    if let Some((scheme, address)) = nodes[0].addresses().website {
        println!("Websites are at {scheme}://BUCKET.localhost:{}", address.port());
    }
    if let Some(link) = nodes[0].console_link(&keys.access_key, &keys.secret_key) {
        println!("The console, with a link that signs in once:");
        println!("  {}", link.replace("//0.0.0.0:", "//127.0.0.1:"));
    }
    println!("\nPaste these credentials into a shell:\n");
    println!("export AWS_ACCESS_KEY_ID={}", keys.access_key);
    println!("export AWS_SECRET_ACCESS_KEY={}", keys.secret_key);
    println!("export AWS_DEFAULT_REGION=us-east-1");
    if let Some(files) = certificate {
        println!("export AWS_CA_BUNDLE='{}'", files.chain.display());
    }
    println!("\nStore a file with the AWS CLI; docs/s3-clients.md has other clients:\n");
    if bucket.is_none() {
        println!("aws --endpoint-url {endpoint} s3 mb s3://{BUCKET}");
    }
    let bucket = bucket.map_or(BUCKET, BucketName::as_str);
    println!("aws --endpoint-url {endpoint} s3 cp FILE s3://{bucket}/");
}
