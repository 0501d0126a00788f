//! How fast a client takes the bytes of its read, and how far it is worth reading ahead of it. Pure.
//!
//! Only the time between handing out bytes and the client's request for more counts, so slow drives do not make a client
//! slow. It is taken over megabytes, because socket buffers make a slow client look fast for a megabyte or two.

use std::time::Duration;

/// The rate is that of about so many of the latest bytes.
const RECENT_BYTES: u32 = 4 << 20;
/// A client that takes longer for them is slow: 20 MiB/s.
const SLOW: Duration = Duration::from_millis(200);
/// Longer times are not remembered, so that a client that becomes fast is treated so within 10 MiB.
const TIME_MAX: Duration = Duration::from_secs(2);
/// A read is so far ahead of its client. All reads together then hold what the gateway sends in this time.
const LEAD: Duration = Duration::from_millis(50);

/// A new client counts as fast.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClientRate {
    /// For the recent bytes.
    time: Duration,
}

impl ClientRate {
    /// The client needed `time` for `len` bytes.
    pub(super) fn record(&mut self, len: usize, time: Duration) {
        let older = RECENT_BYTES.saturating_sub(u32::try_from(len).unwrap_or(u32::MAX));
        self.time = (self.time * older / RECENT_BYTES).saturating_add(time).min(TIME_MAX);
    }

    /// Bytes to request ahead of the client; `None` if it is slow.
    pub(super) fn lead_bytes(self) -> Option<u64> {
        let bytes = u128::from(RECENT_BYTES) * LEAD.as_nanos() / self.time.as_nanos().max(1);
        (self.time <= SLOW).then(|| u64::try_from(bytes).unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNIT: usize = 64 << 10;

    fn take(rate: &mut ClientRate, mib: usize, each_unit: Duration) {
        (0..mib * 16).for_each(|_| rate.record(UNIT, each_unit));
    }

    #[test]
    fn the_lead_is_what_the_client_takes_in_a_twentieth_of_a_second() {
        let mut rate = ClientRate::default();
        // 62.5 MiB/s.
        take(&mut rate, 64, Duration::from_millis(1));
        assert_eq!(rate.lead_bytes().map(|bytes| bytes / 100_000), Some(32));
    }

    #[test]
    fn bursts_into_a_socket_buffer_do_not_make_a_slow_client_fast() {
        let mut rate = ClientRate::default();
        for _ in 0..10 {
            rate.record(UNIT, Duration::from_secs(1));
            take(&mut rate, 2, Duration::ZERO);
            assert_eq!(rate.lead_bytes(), None);
        }
        rate.record(UNIT, Duration::from_secs(3600));
        take(&mut rate, 10, Duration::ZERO);
        assert!(rate.lead_bytes().is_some());
    }
}
