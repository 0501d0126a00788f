//! Inputs that are mostly possible: random bytes would seldom be a code with enough slots present.

use super::target::{HEADER_LEN, field};

/// Repeatable randomness (splitmix64).
#[derive(Clone, Debug)]
pub(crate) struct Dice(u64);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    fn bytes(&mut self) -> [u8; 8] {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)).to_le_bytes()
    }

    /// A number in `0..bound`.
    pub(crate) fn below(&mut self, bound: u8) -> u8 {
        self.bytes()[0] % bound
    }
}

/// Changes one to three fields. `bytes` has a header.
pub(crate) fn mutate(bytes: &mut [u8], dice: &mut Dice) {
    for _ in 0..=dice.below(3) {
        match dice.below(6) {
            0 => {
                bytes[field::K] = 1 + dice.below(32);
                bytes[field::M] = dice.below(34 - bytes[field::K]);
                lose(bytes, dice);
            }
            1 => bytes[field::KERNEL] = dice.below(8),
            2 => bytes[field::SHIFT] = dice.below(64),
            3 => bytes[field::LEN..field::LEN + 2].copy_from_slice(&dice.bytes()[..2]),
            4 => lose(bytes, dice),
            _ => {
                let at = usize::from(u16::from_le_bytes([dice.bytes()[0], dice.bytes()[1]])) % bytes.len();
                bytes[at] = dice.bytes()[0];
            }
        }
    }
}

/// About as many slots are lost as may be, and these or any others are wanted.
fn lose(bytes: &mut [u8], dice: &mut Dice) {
    let (k, m) = (bytes[field::K], bytes[field::M]);
    let slots = k.saturating_add(m).clamp(1, 32);
    let all = u32::MAX >> (32 - slots);
    let mut present = all;
    for _ in 0..m.min(32) + u8::from(dice.below(16) == 0) {
        present &= !(1 << dice.below(slots));
    }
    let any = u32::from_le_bytes(dice.bytes()[..4].try_into().expect("four bytes"));
    let wanted = if dice.below(2) == 0 { all & !present } else { all & any };
    bytes[field::PRESENT..field::WANTED].copy_from_slice(&present.to_le_bytes());
    bytes[field::WANTED..HEADER_LEN].copy_from_slice(&wanted.to_le_bytes());
}
