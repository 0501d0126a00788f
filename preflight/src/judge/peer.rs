//! The network between two machines, and their clocks.

use crate::{
    finding::{Check, Finding},
    peer::{Answer, Measured, PORT_DEFAULT, Peer, Rates},
    units::{bits_per_second, nanoseconds},
};

/// A node that is further from the median of the others leads no metadata group; see `ClockSettings::bound`.
const CLOCK_FAILS_MS: u64 = 5000;
/// Clocks that are kept by NTP differ by milliseconds.
const CLOCK_OFF_MS: u64 = 500;
/// Time limits between nodes are made for one local network, where a round trip takes less than a millisecond.
const FAR_NS: u64 = 10_000_000;
/// What a link of 1 Gbit/s carries at least, and about what one hard disk reads.
const SLOW_BITS: u64 = 800_000_000;
/// One connection fills links up to this speed, and need not fill faster ones.
const ONE_CONNECTION_BITS: u64 = 10_000_000_000;

pub fn judge(peer: &Peer) -> Vec<Finding> {
    let about = peer.address.to_string();
    let listen = |first: &str| {
        let port = match peer.address.port {
            PORT_DEFAULT => String::new(),
            port => format!(":{port}"),
        };
        format!("{first} run on {}: ashlar preflight --listen 0.0.0.0{port}", peer.address.host)
    };
    match &peer.answer {
        Answer::Measured(measured) => {
            vec![
                Finding::ok(Check::Peer, &about, format!("reachable at {}", measured.address)),
                clock(&about, measured),
                round_trip(&about, measured),
                mtu(&about, measured),
                bandwidth(&about, measured),
            ]
        }
        Answer::Nameless(error) => {
            let todo = "Correct the name, or add it to DNS or to /etc/hosts on every machine.";
            vec![Finding::failed(Check::Peer, about, format!("cannot resolve the name: {error}"), todo)]
        }
        Answer::Refused => {
            let seen = "the machine is reachable, but nothing is listening: MTU, bandwidth and clock were \
                        not measured";
            vec![Finding::warning(Check::Peer, about, seen, listen("Meanwhile,"))]
        }
        Answer::Silent => {
            let seen = "no response: the machine is down, or a firewall drops traffic to this port";
            vec![Finding::warning(Check::Peer, about, seen, listen("Open the port, and"))]
        }
        Answer::Stranger => {
            let seen = "the program listening there is not `ashlar preflight --listen` of this version";
            vec![Finding::warning(Check::Peer, about, seen, listen("Stop it or choose another port, and"))]
        }
        Answer::Broken(error) => {
            let seen = format!("the measurement failed: {error}");
            vec![Finding::failed(
                Check::Peer,
                about,
                seen,
                "Try again; if it keeps failing, check the cable and the switch.",
            )]
        }
    }
}

fn clock(about: &str, measured: &Measured) -> Finding {
    let off = measured.clock_ahead_ms.unsigned_abs();
    let direction = if measured.clock_ahead_ms < 0 { "behind" } else { "ahead" };
    let seen = match off {
        0 => "in sync to within a millisecond".to_owned(),
        _ => format!("its clock is {} {direction}", nanoseconds(off.saturating_mul(1_000_000))),
    };
    let todo = "Check time synchronization on both machines: `chronyc tracking`, `timedatectl`.";
    if off > CLOCK_FAILS_MS {
        let seen = format!(
            "{seen}: a node that is 5 s off cannot lead a metadata group, and one that is 15 min off \
                 rejects signatures"
        );
        Finding::failed(Check::ClockOffset, about, seen, todo)
    } else if off >= CLOCK_OFF_MS {
        Finding::warning(
            Check::ClockOffset,
            about,
            format!("{seen}: synchronized clocks differ by only a few milliseconds"),
            todo,
        )
    } else {
        Finding::ok(Check::ClockOffset, about, seen)
    }
}

fn round_trip(about: &str, measured: &Measured) -> Finding {
    let seen = nanoseconds(measured.round_trip_ns);
    if measured.round_trip_ns >= FAR_NS {
        let seen =
            format!("{seen}: each write needs several round trips, and timeouts assume a local network");
        return Finding::warning(Check::RoundTrip, about, seen, "Keep all nodes of a cluster at one site.");
    }
    Finding::ok(Check::RoundTrip, about, seen)
}

fn mtu(about: &str, measured: &Measured) -> Finding {
    let own = measured.interface.as_ref().and_then(|interface| interface.mtu);
    let mtu = |mtu: Option<u32>| mtu.map_or("unknown".to_owned(), |mtu| mtu.to_string());
    let seen = format!("{} local, {} remote", mtu(own), mtu(measured.peer_mtu));
    if measured.rates.is_none() {
        let seen = format!("{seen}: small packets arrive, but full-size packets do not");
        let todo = "A device between the machines drops large packets: raise the MTU of its ports, or lower \
                    the MTU on the machines (`ip link set dev NAME mtu 1500`).";
        return Finding::failed(Check::Mtu, about, seen, todo);
    }
    if let (Some(own), Some(theirs)) = (own, measured.peer_mtu)
        && own != theirs
    {
        let todo = "Set the same MTU on all machines of the cluster and on the switches between them.";
        return Finding::warning(Check::Mtu, about, format!("{seen}: the smaller MTU applies"), todo);
    }
    Finding::ok(Check::Mtu, about, seen)
}

fn bandwidth(about: &str, measured: &Measured) -> Finding {
    let interface = measured.interface.as_ref();
    let link = interface.and_then(|interface| interface.megabits_per_second).map(|speed| speed * 1_000_000);
    let Some(Rates { sent_bits_per_second: sent, received_bits_per_second: received }) = measured.rates
    else {
        let todo = "Fix the MTU first.";
        return Finding::warning(
            Check::Bandwidth,
            about,
            "not measured: full-size packets do not arrive",
            todo,
        );
    };
    let mut seen = format!("{} sent, {} received", bits_per_second(sent), bits_per_second(received));
    if let (Some(link), Some(interface)) = (link, interface) {
        seen += &format!(", over {} at {}", interface.name, bits_per_second(link));
    }
    let wanted = link.map_or(0, |link| link.min(ONE_CONNECTION_BITS) / 2).max(SLOW_BITS);
    if sent.min(received) < wanted {
        let seen = format!("{seen}: less than {}", bits_per_second(wanted));
        let todo = "Check for other load, for errors (`ip -s link`), and the negotiated link speed (`ethtool \
             NAME`).";
        return Finding::warning(Check::Bandwidth, about, seen, todo);
    }
    Finding::ok(Check::Bandwidth, about, seen)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{finding::State, system::interface::Interface};

    const GBIT: u64 = 1_000_000_000;

    fn good() -> Measured {
        Measured {
            address: ([127, 0, 0, 2], 9190).into(),
            interface: Some(Interface {
                name: "eth0".into(),
                mtu: Some(9000),
                megabits_per_second: Some(25_000),
            }),
            peer_mtu: Some(9000),
            round_trip_ns: 80_000,
            clock_ahead_ms: -3,
            rates: Some(Rates { sent_bits_per_second: 17 * GBIT, received_bits_per_second: 18 * GBIT }),
        }
    }

    fn findings(answer: Answer) -> Vec<Finding> {
        let findings = judge(&Peer { address: "n2".parse().unwrap(), answer });
        for finding in &findings {
            assert_eq!(finding.todo.is_empty(), finding.state == State::Ok, "{finding:?}");
        }
        findings
    }

    fn found(check: Check, change: impl FnOnce(&mut Measured)) -> State {
        let mut measured = good();
        change(&mut measured);
        findings(Answer::Measured(measured)).into_iter().find(|finding| finding.id == check).unwrap().state
    }

    #[test]
    fn a_good_network_is_ok_throughout() {
        let states: Vec<State> =
            findings(Answer::Measured(good())).iter().map(|finding| finding.state).collect();
        assert_eq!(states, [State::Ok; 5]);
    }

    #[test]
    fn a_silent_peer_is_reported_with_the_command_to_run_there() {
        for answer in [Answer::Refused, Answer::Silent, Answer::Stranger] {
            let [finding] = &findings(answer)[..] else { panic!("one finding") };
            assert!(finding.todo.contains("run on n2: ashlar preflight --listen 0.0.0.0"), "{finding:?}");
            assert_eq!(finding.state, State::Warning);
        }
        for answer in [Answer::Nameless("the reason".into()), Answer::Broken("the reason".into())] {
            let [finding] = &findings(answer)[..] else { panic!("one finding") };
            assert!(finding.state == State::Failed && finding.seen.contains("the reason"), "{finding:?}");
        }
    }

    #[test]
    fn clocks_may_differ_by_less_than_the_cluster_allows() {
        let off = |ms| found(Check::ClockOffset, |measured| measured.clock_ahead_ms = ms);
        assert_eq!([-499, 499].map(off), [State::Ok; 2]);
        assert_eq!([-500, 5000].map(off), [State::Warning; 2]);
        assert_eq!([5001, i64::MIN].map(off), [State::Failed; 2]);
        let far = |ns| found(Check::RoundTrip, |measured| measured.round_trip_ns = ns);
        assert_eq!([9_999_999, 10_000_000].map(far), [State::Ok, State::Warning]);
    }

    #[test]
    fn the_mtu_is_one_that_arrives_and_the_same_everywhere() {
        assert_eq!(found(Check::Mtu, |measured| measured.rates = None), State::Failed);
        assert_eq!(found(Check::Bandwidth, |measured| measured.rates = None), State::Warning);
        assert_eq!(found(Check::Mtu, |measured| measured.peer_mtu = Some(1500)), State::Warning);
        assert_eq!(found(Check::Mtu, |measured| measured.peer_mtu = None), State::Ok);
    }

    #[test]
    fn bandwidth_is_held_against_the_link() {
        let with = |link: Option<u64>, bits| {
            found(Check::Bandwidth, |measured| {
                measured.interface.as_mut().unwrap().megabits_per_second = link;
                measured.rates.as_mut().unwrap().received_bits_per_second = bits;
            })
        };
        assert_eq!(
            [5 * GBIT, 5 * GBIT - 1].map(|bits| with(Some(100_000), bits)),
            [State::Ok, State::Warning]
        );
        assert_eq!(
            [GBIT * 4 / 5, GBIT * 4 / 5 - 1].map(|bits| with(Some(1000), bits)),
            [State::Ok, State::Warning]
        );
        assert_eq!(
            [GBIT * 4 / 5, GBIT * 4 / 5 - 1].map(|bits| with(None, bits)),
            [State::Ok, State::Warning]
        );
    }
}
