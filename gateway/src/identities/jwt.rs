//! JSON Web Tokens: only asymmetric signatures, and only by keys that the caller supplies (RFC 7515, 7519).
//!
//! A key or key URL in the token's header is never used.

use ashlar_s3api::error::{ErrorCode, S3Error, S3Result};
use ashlar_types::Timestamp;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use p521::ecdsa::{Signature, VerifyingKey, signature::Verifier};
use ring::signature::{self as algorithms, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;

/// For clocks that differ.
const LEEWAY_SECONDS: f64 = 60.0;
const ALGORITHMS: [&str; 10] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"];

pub(super) fn invalid(why: impl Into<String>) -> S3Error {
    S3Error::new(ErrorCode::InvalidIdentityToken).message(why)
}

/// A number of a JWK.
fn number(key: &Value, name: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok()
}

/// Whether a JWK is an RSA key that can verify no signature.
pub(super) fn is_cut(key: &Value) -> bool {
    key["kty"] == "RSA"
        && (number(key, "n").is_none_or(|modulus| modulus.len() < 256) || number(key, "e").is_none())
}

/// A token whose signature has not been checked.
pub(super) struct Jwt<'a> {
    header: Value,
    pub(super) claims: Value,
    signed: &'a str,
    signature: Vec<u8>,
}

impl<'a> Jwt<'a> {
    pub(super) fn parse(token: &'a str) -> S3Result<Self> {
        let object = |part: &str| {
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok().filter(Value::is_object)
        };
        let read = || {
            let (signed, signature) = token.rsplit_once('.')?;
            let (header, claims) = signed.split_once('.')?;
            Some(Self {
                header: object(header)?,
                claims: object(claims)?,
                signed,
                signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
            })
        };
        let jwt = read().ok_or_else(|| {
            invalid("The token is not a signed JWT. Send the ID token, or an access token in JWT format.")
        })?;
        if !jwt.header["alg"].as_str().is_some_and(|algorithm| ALGORITHMS.contains(&algorithm)) {
            return Err(invalid(format!("The token must be signed with one of {}.", ALGORITHMS.join(", "))));
        }
        if jwt.header.get("crit").is_some() {
            return Err(invalid("The token has critical extensions, which are not supported."));
        }
        Ok(jwt)
    }

    /// A claim's text, or the texts of its list. Dots in the name select nested claims, unless a claim has that name.
    pub(super) fn texts(&self, name: &str) -> Vec<String> {
        let claim = self
            .claims
            .get(name)
            .unwrap_or_else(|| name.split('.').fold(&self.claims, |claim, step| &claim[step]));
        let values = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
        values.iter().filter_map(Value::as_str).map(str::to_owned).collect()
    }

    pub(super) fn is_signed_by(&self, keys: &[Value]) -> bool {
        keys.iter().any(|key| self.verify(key) == Some(true))
    }

    fn verify(&self, key: &Value) -> Option<bool> {
        let agrees =
            |field: &str, with: &Value| key[field].is_null() || with.is_null() || key[field] == *with;
        if !agrees("kid", &self.header["kid"])
            || !agrees("alg", &self.header["alg"])
            || !agrees("use", &"sig".into())
        {
            return None;
        }
        let number = |name: &str| number(key, name);
        let (message, signature) = (self.signed.as_bytes(), &self.signature[..]);
        let rsa = |parameters| {
            let unpadded =
                |name| Some(number(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
            Some(
                RsaPublicKeyComponents { n: unpadded("n")?, e: unpadded("e")? }
                    .verify(parameters, message, signature)
                    .is_ok(),
            )
        };
        // Some providers leave out leading zeros, which half of all coordinates of P-521 have.
        let point = |len: usize| {
            let padded = |bytes: Vec<u8>| Some([vec![0; len.checked_sub(bytes.len())?], bytes].concat());
            Some([vec![4], padded(number("x")?)?, padded(number("y")?)?].concat())
        };
        let curve = |algorithm: &'static algorithms::EcdsaVerificationAlgorithm, len| {
            Some(UnparsedPublicKey::new(algorithm, point(len)?).verify(message, signature).is_ok())
        };
        match (self.header["alg"].as_str()?, key["kty"].as_str()?, key["crv"].as_str()) {
            ("RS256", "RSA", _) => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA256),
            ("RS384", "RSA", _) => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA384),
            ("RS512", "RSA", _) => rsa(&algorithms::RSA_PKCS1_2048_8192_SHA512),
            ("PS256", "RSA", _) => rsa(&algorithms::RSA_PSS_2048_8192_SHA256),
            ("PS384", "RSA", _) => rsa(&algorithms::RSA_PSS_2048_8192_SHA384),
            ("PS512", "RSA", _) => rsa(&algorithms::RSA_PSS_2048_8192_SHA512),
            ("ES256", "EC", Some("P-256")) => curve(&algorithms::ECDSA_P256_SHA256_FIXED, 32),
            ("ES384", "EC", Some("P-384")) => curve(&algorithms::ECDSA_P384_SHA384_FIXED, 48),
            ("ES512", "EC", Some("P-521")) => {
                let key = VerifyingKey::from_sec1_bytes(&point(66)?).ok()?;
                Some(key.verify(message, &Signature::from_slice(signature).ok()?).is_ok())
            }
            ("EdDSA", "OKP", Some("Ed25519")) => Some(
                UnparsedPublicKey::new(&algorithms::ED25519, number("x")?).verify(message, signature).is_ok(),
            ),
            _ => None,
        }
    }

    pub(super) fn check_times(&self, now: Timestamp) -> S3Result<()> {
        let now = now.0 as f64 / 1000.0;
        let expires = self.claims["exp"].as_f64().ok_or_else(|| invalid("The token has no expiry (exp)."))?;
        if expires + LEEWAY_SECONDS < now {
            return Err(ErrorCode::ExpiredTokenException.into());
        }
        if self
            .claims
            .get("nbf")
            .is_some_and(|from| from.as_f64().is_none_or(|from| from - LEEWAY_SECONDS > now))
        {
            return Err(invalid("The token is not valid yet (nbf); check the clocks."));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ring::signature::{Ed25519KeyPair, KeyPair};
    use serde_json::json;

    fn pair(seed: u8) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
    }

    fn jwk(seed: u8) -> Value {
        json!({ "kty": "OKP", "crv": "Ed25519", "kid": "1", "x": URL_SAFE_NO_PAD.encode(pair(seed).public_key()) })
    }

    fn token(header: &Value, claims: &Value, seed: u8) -> String {
        let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(pair(seed).sign(signed.as_bytes())))
    }

    fn is_accepted(token: &str) -> bool {
        Jwt::parse(token)
            .is_ok_and(|jwt| jwt.is_signed_by(&[jwk(1)]) && jwt.check_times(Timestamp(1_000_000)).is_ok())
    }

    #[test]
    fn only_a_current_token_signed_by_the_providers_key_is_accepted() {
        let (header, claims) = (json!({ "alg": "EdDSA", "kid": "1" }), json!({ "exp": 2000 }));
        let good = token(&header, &claims, 1);
        assert!(is_accepted(&good));
        for (flaw, token) in [
            ("alg none", token(&json!({ "alg": "none" }), &claims, 1)),
            ("symmetric", token(&json!({ "alg": "HS256", "kid": "1" }), &claims, 1)),
            ("another algorithm", token(&json!({ "alg": "RS256", "kid": "1" }), &claims, 1)),
            ("self-signed", token(&json!({ "alg": "EdDSA", "kid": "1", "jwk": jwk(2) }), &claims, 2)),
            ("unknown key id", token(&json!({ "alg": "EdDSA", "kid": "2" }), &claims, 1)),
            ("critical extension", token(&json!({ "alg": "EdDSA", "crit": ["b64"] }), &claims, 1)),
            ("no signature", format!("{}.", good.rsplit_once('.').unwrap().0)),
            ("no expiry", token(&header, &json!({}), 1)),
            ("expired", token(&header, &json!({ "exp": 900 }), 1)),
            ("not valid yet", token(&header, &json!({ "exp": 2000, "nbf": 1100 }), 1)),
        ] {
            assert!(!is_accepted(&token), "{flaw}");
        }
        for at in 0..good.len() {
            let mut changed = good.clone().into_bytes();
            changed[at] ^= 1;
            assert!(!is_accepted(&String::from_utf8(changed).unwrap()), "{at}");
        }
    }

    #[test]
    fn a_claim_is_a_text_or_a_list_and_may_be_nested() {
        let claims = json!({ "aud": "a", "realm": { "roles": ["b", 7, "c"] }, "https://x.y/g": ["d"] });
        let token = token(&json!({ "alg": "EdDSA" }), &claims, 1);
        let texts = |name| Jwt::parse(&token).unwrap().texts(name).join(" ");
        assert_eq!(["aud", "realm.roles", "https://x.y/g", "aud.x"].map(texts), ["a", "b c", "d", ""]);
    }
}
