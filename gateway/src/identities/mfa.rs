//! Codes of MFA devices: TOTP with SHA-1, six digits and steps of 30 seconds (RFC 6238).

use super::{
    sessions::denied,
    store::{Identities, Read},
};
use ashlar_s3api::error::S3Result;
use ashlar_types::Feature;
use ring::hmac;
use subtle::ConstantTimeEq;

const WRONG_CODES_MAX: u32 = 10;

impl Identities {
    pub async fn check_code(&self, user: &str, serial: &str, code: &str) -> S3Result<()> {
        self.member.require(Feature::Rights).map_err(|missing| denied(missing.to_string()))?;
        let device = self.read_user(user, None, Read::Linearizable).await?.and_then(|user| user.state.mfa);
        let device = device.filter(|device| device.serial == serial);
        let device =
            device.ok_or_else(|| denied("The bucket's owner has no MFA device with this serial number."))?;
        let (clock, subject) = (&self.member.env.clock, format!("mfa {user}"));
        if !self.attempts.begin(&subject, WRONG_CODES_MAX, clock.monotonic()) {
            return Err(denied("Too many wrong MFA codes; try again in five minutes."));
        }
        let step = clock.wall().0 / 30_000;
        let is_right = |step| bool::from(code_at(&device.secret.0, step).as_bytes().ct_eq(code.as_bytes()));
        if !(step.saturating_sub(1)..=step + 1).any(is_right) {
            return Err(denied("The MFA code is wrong."));
        }
        self.attempts.refund(&subject);
        Ok(())
    }
}

/// `seed` is in base32, as this cluster generated it.
fn code_at(seed: &str, step: u64) -> String {
    let (mut key, mut bits, mut count) = (Vec::new(), 0_u32, 0);
    for digit in seed.bytes() {
        bits =
            bits << 5 | u32::from(if digit >= b'A' { digit - b'A' } else { digit.wrapping_sub(b'2' - 26) });
        count += 5;
        if count >= 8 {
            count -= 8;
            key.push((bits >> count).to_le_bytes()[0]);
        }
    }
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &key), &step.to_be_bytes());
    let at = usize::from(mac.as_ref()[19] & 0xf);
    let number = u32::from_be_bytes(*mac.as_ref()[at..].first_chunk().expect("SHA-1 has 20 bytes"));
    format!("{:06}", (number & 0x7fff_ffff) % 1_000_000)
}

#[cfg(test)]
mod tests {
    #[test]
    fn codes_are_those_of_rfc_6238() {
        for (seconds, code) in [(59, "287082"), (1_111_111_109, "081804"), (20_000_000_000, "353130")] {
            assert_eq!(super::code_at("GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ", seconds / 30), code);
        }
    }
}
