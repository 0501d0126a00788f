//! The cryptography of all TLS connections. Keys, signatures and random numbers come from ring, the key exchange from
//! aws-lc, and the ciphers from the library that is faster on this processor.
//! `docs/decisions/0010-node-to-node-tls.md` has the measurements.

use rustls::crypto::{CryptoProvider, aws_lc_rs, ring};

/// A source of ciphers. Both offer the same suites, so peers need not agree on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// Its AES-GCM has 512-bit and 128-bit code.
    AwsLc,
    /// Its AES-GCM has 256-bit and 128-bit code.
    Ring,
}

impl Library {
    /// The one with the widest AES-GCM that this processor can run.
    pub fn fastest() -> Self {
        #[cfg(target_arch = "x86_64")]
        {
            use std::arch::is_x86_feature_detected as has;
            if has!("vaes") && has!("vpclmulqdq") && !has!("avx512vl") {
                return Self::Ring;
            }
        }
        Self::AwsLc
    }

    fn provider(self) -> CryptoProvider {
        let suites = match self {
            Self::AwsLc => aws_lc_rs::DEFAULT_CIPHER_SUITES,
            Self::Ring => ring::DEFAULT_CIPHER_SUITES,
        };
        #[expect(deprecated, reason = "for its lack of a post-quantum key exchange, which is replaced")]
        let base = ring::default_provider();
        CryptoProvider {
            cipher_suites: suites.to_vec(),
            kx_groups: aws_lc_rs::DEFAULT_KX_GROUPS.to_vec(),
            ..base
        }
    }
}

/// For every configuration of rustls.
pub fn provider() -> CryptoProvider {
    Library::fastest().provider()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::{
        ClientConfig, ClientConnection, Connection, RootCertStore, ServerConfig, ServerConnection,
        SignatureAlgorithm::ECDSA, pki_types::PrivatePkcs8KeyDer,
    };
    use std::{
        io::{Read, Write},
        sync::Arc,
    };

    fn connect(client: CryptoProvider, server: CryptoProvider) -> [Connection; 2] {
        let made = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        let mut roots = RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let version = client.cipher_suites[0].version();
        let client = ClientConfig::builder_with_provider(Arc::new(client)).with_protocol_versions(&[version]);
        let client = client.unwrap().with_root_certificates(roots).with_no_client_auth();
        let server =
            ServerConfig::builder_with_provider(Arc::new(server)).with_safe_default_protocol_versions();
        let server = server.unwrap().with_no_client_auth();
        let server = server.with_single_cert(vec![made.cert.der().clone()], key.into()).unwrap();
        [
            ClientConnection::new(Arc::new(client), "node".try_into().unwrap()).unwrap().into(),
            ServerConnection::new(Arc::new(server)).unwrap().into(),
        ]
    }

    /// Returns the plaintext that has arrived.
    fn transfer(from: &mut Connection, to: &mut Connection) -> Vec<u8> {
        let (mut wire, mut plain) = (Vec::new(), Vec::new());
        while from.write_tls(&mut wire).unwrap() > 0 {}
        let mut unread = &wire[..];
        while !unread.is_empty() {
            to.read_tls(&mut unread).unwrap();
            let len = to.process_new_packets().unwrap().plaintext_bytes_to_read();
            to.reader().take(len as u64).read_to_end(&mut plain).unwrap();
        }
        plain
    }

    /// Current clients send key shares for the first two. Clients of one curve must not be locked out.
    #[test]
    fn each_usual_key_exchange_needs_one_round_trip() {
        use aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
        for groups in
            [&[X25519MLKEM768, X25519, SECP256R1, SECP384R1][..], &[X25519], &[SECP256R1], &[SECP384R1]]
        {
            let [mut client, mut server] =
                connect(CryptoProvider { kx_groups: groups.to_vec(), ..provider() }, provider());
            transfer(&mut client, &mut server);
            transfer(&mut server, &mut client);
            assert_eq!(client.handshake_kind(), Some(rustls::HandshakeKind::Full), "{groups:?}");
            assert_eq!(client.negotiated_key_exchange_group().unwrap().name(), groups[0].name());
        }
    }

    #[test]
    fn peers_with_different_libraries_understand_each_other_in_every_suite() {
        let message: Vec<u8> = (0..40_001_u32).map(|at| at.to_le_bytes()[0]).collect();
        for (ours, theirs) in [(Library::AwsLc, Library::Ring), (Library::Ring, Library::AwsLc)] {
            let suites = ours.provider().cipher_suites;
            assert_eq!(format!("{suites:?}"), format!("{:?}", theirs.provider().cipher_suites));
            for suite in suites.into_iter().filter(|suite| suite.usable_for_signature_algorithm(ECDSA)) {
                let only = CryptoProvider { cipher_suites: vec![suite], ..ours.provider() };
                let [mut client, mut server] = connect(only, theirs.provider());
                client.writer().write_all(&message).unwrap();
                server.writer().write_all(&message).unwrap();
                let mut received = [Vec::new(), Vec::new()];
                for _ in 0..3 {
                    received[0].extend(transfer(&mut client, &mut server));
                    received[1].extend(transfer(&mut server, &mut client));
                }
                assert!(received.iter().all(|received| *received == message), "{ours:?}, {suite:?}");
            }
        }
    }
}
