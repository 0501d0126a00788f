//! Fuzz targets for the tokens that clients send: session tokens, and the JSON Web Tokens of logins.

#[path = "../../../s3api/tests/fuzz/campaign.rs"]
mod campaign;
#[path = "../../../s3api/tests/fuzz/mutator.rs"]
mod mutator;

use super::{
    jwt::Jwt,
    token::{Parent, Token},
};
use ashlar_catalog::rights::Secret;
use ashlar_types::{
    Revision, Timestamp,
    identity::{CredentialKind, Login},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use campaign::{FixedRng, Format, fuzz};
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};

const ACCESS_KEY: &str = "ASIA1";

fn tokens() -> [Token; 2] {
    let login = Login {
        provider: "corp".into(),
        provider_created: Revision(4),
        groups: vec!["staff".into()],
        policies: vec!["readonly".into()],
        claims: vec![("jwt:sub".into(), Some(vec!["ann".into()])), ("jwt:groups".into(), None)],
    };
    [
        (CredentialKind::SessionToken, Parent::Key { id: "K".into(), fingerprint: [7; 8] }),
        (CredentialKind::Role { name: "role/session".into() }, Parent::Login(login)),
    ]
    .map(|(kind, parent)| Token {
        kind,
        user: "ann".into(),
        generation: 3,
        expires: Timestamp(300),
        parent,
        limits: vec!["{}".into()],
    })
}

#[test]
fn only_an_issued_session_token_opens() {
    let secret = Secret("cluster".into());
    let seeds = tokens().map(|token| token.seal(&secret, ACCESS_KEY, &FixedRng(7)).0.into_bytes());
    fuzz("session_token", Format::Text, &seeds, 5000, |input| {
        let opens = Token::open(&String::from_utf8_lossy(input), &secret, ACCESS_KEY).is_some();
        assert_eq!(opens, seeds.iter().any(|seed| seed == input));
        Ok(opens)
    });
}

#[test]
fn any_content_of_a_session_token_survives_sealing() {
    let secret = Secret("cluster".into());
    let seeds = tokens().map(|token| postcard::to_vec(&token).unwrap());
    fuzz("session_content", Format::Binary, &seeds, 5000, |input| {
        let Ok(token) = postcard::from_bytes::<Token>(input) else { return Ok(false) };
        let (text, secret_key) = token.seal(&secret, ACCESS_KEY, &FixedRng(7));
        assert_eq!(Token::open(&text, &secret, "ASIA2"), None);
        assert_eq!(Token::open(&text, &secret, ACCESS_KEY), Some((token, secret_key)));
        Ok(true)
    });
}

/// A key pair, and its JWK.
fn provider(seed: u8) -> (Ed25519KeyPair, Value) {
    let pair = Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
    let key = json!({ "kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(pair.public_key()) });
    (pair, key)
}

fn sign(pair: &Ed25519KeyPair, header: &[u8], claims: &[u8]) -> String {
    let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(pair.sign(signed.as_bytes())))
}

#[test]
fn only_an_issued_login_token_verifies() {
    let (pair, key) = provider(1);
    let seeds = [sign(&pair, br#"{"alg":"EdDSA","kid":"1"}"#, br#"{"exp":2000,"sub":"ann"}"#).into_bytes()];
    fuzz("login_token", Format::Text, &seeds, 5000, |input| {
        let text = String::from_utf8_lossy(input);
        let verifies = Jwt::parse(&text).is_ok_and(|jwt| jwt.is_signed_by(std::slice::from_ref(&key)));
        assert_eq!(verifies, seeds[0] == input);
        Ok(verifies)
    });
}

/// An input has three lines: the header, the claims, and another key of the provider's key set.
#[test]
fn a_login_token_verifies_only_with_its_own_key_and_algorithm() {
    let (pair, key) = provider(1);
    let number = |len| URL_SAFE_NO_PAD.encode(vec![0xc5_u8; len]);
    let claims = json!({ "exp": 2000, "nbf": 900.5, "aud": ["a", "b"], "realm": { "roles": ["c", 7] } });
    let seeds = [
        ("EdDSA", provider(2).1),
        ("RS256", json!({ "kty": "RSA", "kid": "1", "use": "sig", "n": number(256), "e": "AQAB" })),
        ("ES256", json!({ "kty": "EC", "crv": "P-256", "alg": "ES256", "x": number(32), "y": number(31) })),
        ("ES512", json!({ "kty": "EC", "crv": "P-521", "x": number(65), "y": number(65) })),
    ]
    .map(|(algorithm, other)| {
        format!("{}\n{claims}\n{other}", json!({ "alg": algorithm, "kid": "1" })).into_bytes()
    });
    fuzz("login_content", Format::Text, &seeds, 3000, |input| {
        let [header, claims, other] = Vec::from_iter(input.splitn(3, |byte| *byte == b'\n'))[..] else {
            return Ok(false);
        };
        let token = sign(&pair, header, claims);
        let Ok(jwt) = Jwt::parse(&token) else { return Ok(false) };
        let [header, claims, other] =
            [header, claims, other].map(|part| serde_json::from_slice::<Value>(part).unwrap_or_default());
        assert_eq!(jwt.claims, claims);
        assert_eq!(jwt.is_signed_by(std::slice::from_ref(&key)), header["alg"] == "EdDSA");
        assert!(!jwt.is_signed_by(&[other]));
        assert!(
            jwt.texts("realm.roles").iter().chain(&jwt.texts("aud")).all(|text| text.len() < input.len())
        );
        let is_current = claims["exp"].as_f64().is_some_and(|end| end >= 940.0)
            && claims.get("nbf").is_none_or(|from| from.as_f64().is_some_and(|from| from <= 1060.0));
        assert_eq!(jwt.check_times(Timestamp(1_000_000)).is_ok(), is_current);
        Ok(true)
    });
}
