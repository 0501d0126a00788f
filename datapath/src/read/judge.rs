//! Decides the next step of a read for one stripe.
//!
//! Pure. Implements these rules of `docs/architecture.md`:
//!  - a healthy stripe reads only the requested slots;
//!  - if that is k units anyway, local parity replaces remote data: decoding is cheaper than the network;
//!  - cached local units are read after the remote ones have arrived, so that they are in the CPU cache when they are sent;
//!  - a missing, damaged, unreachable or overdue slot is replaced by as many other slots as reconstruction
//!    needs: good ones first, suspect ones as a last resort;
//!  - inconsistent units are identified by reading all slots and leaving some out.

use super::rebuild::{Tries, union};
use ashlar_erasure::SlotSet;

/// What is known of a stripe that is being read.
#[derive(Clone, Debug)]
pub(crate) struct Stripe {
    /// Units from which any other follows.
    pub(crate) k: usize,
    pub(crate) needed: SlotSet,
    /// Data slots that a short stripe does not reach: known without asking.
    pub(crate) empty: SlotSet,
    /// Needed, but decoded from local units unless one of those fails.
    pub(crate) spared: SlotSet,
    /// Asked only when the others have answered, or one of those is overdue.
    pub(crate) deferred: SlotSet,
    pub(crate) gathered: SlotSet,
    pub(crate) asked: SlotSet,
    /// Asked, and not answered yet.
    pub(crate) flying: SlotSet,
    /// Flying for so long that others are asked in their place.
    pub(crate) overdue: SlotSet,
    tries: Tries,
    /// The units of which nothing came, whichever was left out.
    vain: Option<SlotSet>,
}

/// How far the slots of a chunk are trusted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Trust {
    pub(crate) good: SlotSet,
    /// Asked when nothing else is left.
    pub(crate) suspect: SlotSet,
    /// On drives of this node.
    pub(crate) local: SlotSet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// All that is needed is there.
    Whole,
    /// Make the lacking units from those there are.
    Rebuild(Tries),
    Ask(SlotSet),
    /// Until a slot answers or is overdue.
    Wait,
    Unreadable,
}

impl Stripe {
    pub(crate) fn new(k: usize, needed: SlotSet, empty: SlotSet, trust: Trust) -> Self {
        let none = SlotSet::EMPTY;
        let (deferred, gathered, asked, flying, overdue) = (none, none, none, none, none);
        let read = union(needed, empty);
        let stand_ins =
            if read.len() >= k { trust.good.intersection(trust.local).without(read) } else { none };
        let spared =
            needed.intersection(trust.good).without(trust.local).iter().take(stand_ins.len()).collect();
        let (tries, vain) = (Tries::Direct, None);
        Self { k, needed, empty, spared, deferred, gathered, asked, flying, overdue, tries, vain }
    }

    pub(crate) fn lacking(&self) -> SlotSet {
        self.needed.without(self.gathered)
    }

    /// Those from whom an answer may be expected in time.
    pub(crate) fn promising(&self) -> SlotSet {
        self.flying.without(self.overdue)
    }

    pub(crate) fn ask(&mut self, slot: u8) {
        self.asked.insert(slot);
        self.flying.insert(slot);
    }

    pub(crate) fn answered(&mut self, slot: u8) {
        self.flying.remove(slot);
        self.overdue.remove(slot);
    }

    /// What was gathered gave no units that verify.
    pub(crate) fn in_vain(&mut self, tries: Tries) {
        if tries == Tries::LeavingOut {
            self.vain = Some(self.gathered);
        }
        self.tries = Tries::LeavingOut;
    }

    pub(crate) fn judge(&self, trust: Trust) -> Next {
        if self.lacking().is_empty() {
            return Next::Whole;
        }
        let suffices = union(self.gathered, self.empty).len() >= self.k;
        let wave = match self.tries {
            Tries::Direct if suffices => return Next::Rebuild(Tries::Direct),
            Tries::Direct => self.next_wave(trust),
            Tries::LeavingOut => union(trust.good, trust.suspect),
        };
        let mut wave = wave.without(self.asked).without(self.empty);
        if self.overdue.is_empty() && !union(wave, self.flying).without(self.deferred).is_empty() {
            wave = wave.without(self.deferred);
        }
        let is_new = self.vain != Some(self.gathered);
        if !wave.is_empty() {
            Next::Ask(wave)
        } else if self.tries == Tries::LeavingOut && suffices && self.promising().is_empty() && is_new {
            Next::Rebuild(Tries::LeavingOut)
        } else if self.flying.is_empty() {
            Next::Unreadable
        } else {
            Next::Wait
        }
    }

    /// Slots that are wanted, and as many in the place of others as reconstruction lacks.
    fn next_wave(&self, trust: Trust) -> SlotSet {
        let lacking = self.lacking();
        let good = trust.good.without(self.asked);
        let mut wave = lacking.intersection(good).without(self.spared);
        let hopeful = union(self.promising(), wave);
        if lacking.without(hopeful).is_empty() {
            return wave;
        }
        let present = union(self.gathered, self.empty);
        let short = self.k.saturating_sub(union(present, hopeful).len());
        let good_others = good.without(wave);
        let suspects = trust.suspect.without(self.asked);
        let wanted_suspects = suspects.intersection(lacking);
        let rest = suspects.without(lacking);
        let (local, remote) = (good_others.intersection(trust.local), good_others.without(trust.local));
        let others = local.iter().chain(remote.iter()).chain(wanted_suspects.iter()).chain(rest.iter());
        for slot in others.filter(|slot| !present.contains(*slot)).take(short) {
            wave.insert(slot);
        }
        wave
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const K: u8 = 4;
    const SLOTS: u8 = 6;

    fn set(slots: &[u8]) -> SlotSet {
        SlotSet::of(slots)
    }

    fn trust(suspect: &[u8]) -> Trust {
        Trust {
            good: SlotSet::first(SLOTS).without(set(suspect)),
            suspect: set(suspect),
            local: SlotSet::EMPTY,
        }
    }

    fn stripe(needed: &[u8]) -> Stripe {
        Stripe::new(K.into(), set(needed), SlotSet::EMPTY, trust(&[]))
    }

    #[test]
    fn a_healthy_stripe_asks_for_what_is_wanted() {
        let mut stripe = stripe(&[1, 2]);
        assert_eq!(stripe.judge(trust(&[])), Next::Ask(set(&[1, 2])));
        [1, 2].into_iter().for_each(|slot| stripe.ask(slot));
        assert_eq!(stripe.judge(trust(&[])), Next::Wait);
        stripe.gathered = set(&[1, 2]);
        assert_eq!(stripe.judge(trust(&[])), Next::Whole);
    }

    #[test]
    fn local_parity_replaces_remote_data_only_if_no_more_is_read() {
        let first = |needed: &[u8], local: &[u8], suspect: &[u8]| {
            let trust = Trust { local: set(local), ..trust(suspect) };
            Stripe::new(K.into(), set(needed), SlotSet::EMPTY, trust).judge(trust)
        };
        let all = [0, 1, 2, 3];
        assert_eq!(first(&all, &[4, 5], &[]), Next::Ask(set(&[2, 3, 4, 5])));
        assert_eq!(first(&all, &[0, 5], &[]), Next::Ask(set(&[0, 2, 3, 5])));
        assert_eq!(first(&all, &[0, 5], &[3]), Next::Ask(set(&[0, 1, 2, 5])));
        assert_eq!(first(&all, &[0, 5], &[5]), Next::Ask(set(&all)));
        assert_eq!(first(&all, &[0, 1, 2, 3, 4, 5], &[]), Next::Ask(set(&all)));
        assert_eq!(first(&[0, 1, 2], &[4, 5], &[]), Next::Ask(set(&[0, 1, 2])));
    }

    #[test]
    fn deferred_slots_are_asked_when_the_others_have_answered_or_are_overdue() {
        let trust = Trust { local: set(&[0, 5]), ..trust(&[]) };
        let mut stripe = Stripe::new(K.into(), set(&[0, 1, 2, 3]), SlotSet::EMPTY, trust);
        stripe.deferred = trust.local;
        assert_eq!(stripe.judge(trust), Next::Ask(set(&[2, 3])));
        (stripe.asked, stripe.gathered, stripe.flying) = (set(&[2, 3]), set(&[2]), set(&[3]));
        assert_eq!(stripe.judge(trust), Next::Wait);
        assert_eq!(Stripe { overdue: set(&[3]), ..stripe.clone() }.judge(trust), Next::Ask(set(&[0, 1, 5])));
        (stripe.gathered, stripe.flying) = (set(&[2, 3]), SlotSet::EMPTY);
        assert_eq!(stripe.judge(trust), Next::Ask(set(&[0, 5])));
    }

    #[test]
    fn a_suspect_slot_is_stood_in_for_and_asked_last() {
        assert_eq!(stripe(&[1]).judge(trust(&[1])), Next::Ask(set(&[0, 2, 3, 4])));
        assert_eq!(stripe(&[1]).judge(trust(&[1, 4, 5])), Next::Ask(set(&[0, 1, 2, 3])));
    }

    #[test]
    fn an_overdue_slot_is_stood_in_for_while_it_may_still_answer() {
        let mut stripe = stripe(&[0]);
        stripe.ask(0);
        stripe.overdue = set(&[0]);
        assert_eq!(stripe.judge(trust(&[0])), Next::Ask(set(&[1, 2, 3, 4])));
    }

    #[test]
    fn units_that_do_not_fit_together_have_all_slots_asked_once() {
        let mut stripe = stripe(&[0]);
        stripe.asked = set(&[0, 1, 2, 3, 4]);
        stripe.gathered = set(&[1, 2, 3, 4]);
        assert_eq!(stripe.judge(trust(&[])), Next::Rebuild(Tries::Direct));
        stripe.in_vain(Tries::Direct);
        assert_eq!(stripe.judge(trust(&[])), Next::Ask(set(&[5])));
        stripe.ask(5);
        assert_eq!(stripe.judge(trust(&[])), Next::Wait);
        stripe.answered(5);
        assert_eq!(stripe.judge(trust(&[])), Next::Rebuild(Tries::LeavingOut));
        stripe.in_vain(Tries::LeavingOut);
        assert_eq!(stripe.judge(trust(&[])), Next::Unreadable);
    }

    proptest! {
        /// Whichever slots answer, a stripe with k of them becomes whole, and one with fewer is given up.
        #[test]
        fn a_stripe_is_whole_if_and_only_if_k_slots_answer(
            needed in 1_u8..64, answers in 0_u8..64, suspect in 0_u8..64, local in 0_u8..64, fits in any::<bool>(),
            deferred in 0_u8..64,
        ) {
            let of = |bits: u8| (0..SLOTS).filter(|slot| bits & 1 << slot != 0).collect::<SlotSet>();
            let (needed, answers, suspect) = (of(needed), of(answers), of(suspect));
            let trust = Trust { good: SlotSet::first(SLOTS).without(suspect), suspect, local: of(local) };
            let mut stripe = Stripe::new(K.into(), needed, SlotSet::EMPTY, trust);
            stripe.deferred = of(deferred & local);
            let mut is_whole = None;
            for _ in 0..100 {
                match stripe.judge(trust) {
                    Next::Whole => is_whole = Some(true),
                    Next::Unreadable => is_whole = Some(false),
                    Next::Ask(slots) => slots.iter().for_each(|slot| stripe.ask(slot)),
                    Next::Wait => {
                        let slot = stripe.flying.iter().next().expect("somebody is waited for");
                        stripe.answered(slot);
                        if answers.contains(slot) {
                            stripe.gathered.insert(slot);
                        }
                    }
                    Next::Rebuild(tries) if fits || tries == Tries::LeavingOut => stripe.gathered = union(stripe.gathered, needed),
                    Next::Rebuild(tries) => stripe.in_vain(tries),
                }
                if is_whole.is_some() {
                    break;
                }
            }
            let readable = needed.without(answers).is_empty() || answers.len() >= K.into();
            prop_assert_eq!(is_whole, Some(readable));
        }
    }
}
