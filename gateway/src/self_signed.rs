//! Self-signed certificate for trying TLS on one machine.

use anyhow::Context;
use ashlar_member::{cluster::identity::write_durably, config::CertificateFiles};
use ashlar_runtime::Env;
use base64::{Engine, engine::general_purpose::STANDARD};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair, KeyUsagePurpose};
use std::{path::Path, time::Duration};
use time::OffsetDateTime;

/// The longest lifetime that some clients accept.
const LIFE: Duration = Duration::from_secs(825 * 24 * 3600);
/// A certificate that expires sooner is replaced at the next start.
const LEFT_MIN: Duration = Duration::from_secs(30 * 24 * 3600);
const NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];
/// Length of a Base64 line in PEM.
const LINE_LEN: usize = 64;

fn files(dir: &Path) -> CertificateFiles {
    CertificateFiles { chain: dir.join("s3-cert.pem"), key: dir.join("s3-key.pem") }
}

/// Returns the certificate and key in this directory, even an operator's own, or creates new ones if they are
/// unusable or about to expire.
pub fn keep(env: &Env, dir: &Path) -> anyhow::Result<CertificateFiles> {
    let files = files(dir);
    match super::certificate::expiry(&files, env) {
        Ok(expires) if expires > env.clock.wall().plus(LEFT_MIN) => Ok(files),
        Ok(_) | Err(_) => make(env, dir),
    }
}

/// A new pair for this machine's own names.
pub fn make(env: &Env, dir: &Path) -> anyhow::Result<CertificateFiles> {
    // ECDSA, because not all clients support Ed25519. The key comes from the system generator, like all
    // randomness in `dev`.
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(NAMES.map(str::to_owned))?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "Ashlar on this machine");
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let now = OffsetDateTime::from_unix_timestamp(i64::try_from(env.clock.wall().0 / 1000)?)?;
    params.not_before = now - time::Duration::DAY;
    params.not_after = now - time::Duration::DAY + LIFE;
    let certificate = params.self_signed(&key)?;
    let files = files(dir);
    for (path, text) in [
        (&files.key, pem("PRIVATE KEY", &key.serialize_der())),
        (&files.chain, pem("CERTIFICATE", certificate.der())),
    ] {
        write_durably(&*env.disk, &path.with_extension("new"), path, text.as_bytes())
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(files)
}

fn pem(label: &str, der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    let mut out = format!("-----BEGIN {label}-----\n");
    for line in text.as_bytes().chunks(LINE_LEN) {
        out.extend(line.iter().copied().map(char::from));
        out.push('\n');
    }
    out + &format!("-----END {label}-----\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pair_is_kept_until_it_is_old_or_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let env = Env::real();
        let text = || std::fs::read_to_string(&files(dir.path()).chain).unwrap();
        keep(&env, dir.path()).unwrap();
        let first = text();
        keep(&env, dir.path()).unwrap();
        assert_eq!(text(), first);
        std::fs::write(&files(dir.path()).key, "").unwrap();
        keep(&env, dir.path()).unwrap();
        assert_ne!(text(), first);
    }
}
