//! Fuzz targets for the bodies that MinIO's admin clients send: their encryption, and the policies in them.

#[path = "../../../s3api/tests/fuzz/campaign.rs"]
mod campaign;
#[path = "../../../s3api/tests/fuzz/mutator.rs"]
mod mutator;

use super::{
    policy_text::{shown, stored},
    sealed::{Key, PBKDF2_AES},
};
use ashlar_s3api::{json_text, policy::minio::Holder};
use campaign::{FixedRng, Format, fuzz};
use serde_json::{Value, json};

#[test]
fn a_sealed_body_opens_only_unchanged() {
    let header = [PBKDF2_AES; Key::HEADER_LEN];
    let key = Key::derive(header, "secret").unwrap();
    let user = br#"{"secretKey":"long enough","status":"enabled"}"#;
    // The second one has two fragments.
    let seeds =
        [(1, user.to_vec()), (2, user.repeat(360))].map(|(nonce, plain)| key.seal(&FixedRng(nonce), &plain));
    fuzz("minio_sealed", Format::Binary, &seeds, 1000, |input| {
        let opens = Key::header_of(input) == Some(header) && key.open(input).is_some();
        assert_eq!(opens, seeds.iter().any(|seed| seed == input));
        if !input.is_empty() {
            assert_eq!(*key.open(&key.seal(&FixedRng(3), input)).unwrap(), input);
        }
        Ok(opens)
    });
}

#[test]
fn a_policy_is_refused_or_shown_as_it_was_written() {
    let bucket = ["arn:aws:s3:::box", "arn:aws:s3:::box/${aws:username}/*"];
    let condition =
        json!({ "IpAddress": { "aws:SourceIp": ["10.0.0.0/8"] }, "StringLike": { "s3:prefix": "a*" } });
    let seeds = [
        json!([{ "Sid": "a", "Effect": "Allow", "Action": ["s3:GetObject", "s3:List*"], "Resource": bucket }]),
        json!([{ "Effect": "Allow", "Action": "s3:ListBucket", "Resource": bucket, "Condition": condition }]),
        json!([{ "Effect": "Deny", "NotAction": ["s3:PutObject"], "NotResource": bucket }]),
        json!([
            { "Effect": "Allow", "Action": ["admin:CreateUser", "admin:ServerInfo", "kms:*"] },
            { "Effect": "Deny", "Action": ["admin:Heal", "s3:PutObjectFanOut"], "Resource": "*" },
        ]),
    ]
    .map(|statements| json!({ "Version": "2012-10-17", "Statement": statements }).to_string().into_bytes());
    fuzz("minio_policy", Format::Text, &seeds, 2000, |input| {
        let text = String::from_utf8_lossy(input);
        assert!(shown(&text).is_object());
        let policy: Value = match serde_json::from_str(&text) {
            Ok(policy) => policy,
            Err(error) => {
                assert!(json_text::cause(&text, &error).len() < 200, "the message quotes the body");
                return Ok(false);
            }
        };
        let holder = [Holder::User, Holder::ServiceAccount, Holder::ServiceAccountOfRoot][input.len() % 3];
        let Ok(kept) = stored(&policy, holder, usize::MAX, "fuzzed") else { return Ok(false) };
        // The last digit of a fraction may change when it is printed and parsed.
        let printed: Value = serde_json::from_str(&policy.to_string()).unwrap();
        assert!(printed != policy || shown(&kept) == policy, "{kept}");
        Ok(true)
    });
}
