//! Network interfaces: which one leads to an address, its MTU and its speed.
//!
//! Read from the main routing table; rules that choose another one for some traffic are not followed. The forms of the
//! tables are those of `fib_route_seq_show` and `rt6_info_route` in the kernel.

use super::System;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Flag of a route that is in use, `RTF_UP`, and of one that refuses, `RTF_REJECT`.
const UP: u32 = 0x1;
const REJECT: u32 = 0x200;
const LOOPBACK: &str = "lo";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interface {
    pub name: String,
    pub mtu: Option<u32>,
    /// `None` where the driver does not know, as for virtual ones.
    pub megabits_per_second: Option<u64>,
}

struct Route {
    interface: String,
    prefix_len: u32,
    metric: u32,
}

impl System {
    /// The interface that packets to an address leave by.
    pub fn interface_to(&self, address: IpAddr) -> Option<Interface> {
        let address = address.to_canonical();
        let routes: Vec<Route> = match address {
            _ if address.is_loopback() => return Some(self.interface(LOOPBACK)),
            IpAddr::V4(address) => self.routes("/proc/net/route", |line| route_v4(line, address)),
            IpAddr::V6(address) => self.routes("/proc/net/ipv6_route", |line| route_v6(line, address)),
        };
        let best = routes.into_iter().min_by_key(|route| (u32::MAX - route.prefix_len, route.metric))?;
        Some(self.interface(&best.interface))
    }

    pub fn interface(&self, name: &str) -> Interface {
        let number = |file: &str| self.text(format!("/sys/class/net/{name}/{file}"))?.parse::<u64>().ok();
        Interface {
            name: name.to_owned(),
            mtu: number("mtu").and_then(|mtu| u32::try_from(mtu).ok()),
            // -1 and 0 stand for "not known".
            megabits_per_second: number("speed").filter(|speed| *speed > 0),
        }
    }

    fn routes(&self, table: &str, route: impl Fn(&str) -> Option<Route>) -> Vec<Route> {
        self.text(table).unwrap_or_default().lines().filter_map(route).collect()
    }
}

/// `Iface Destination Gateway Flags RefCnt Use Metric Mask ...`, addresses in the order of the machine's memory.
fn route_v4(line: &str, address: Ipv4Addr) -> Option<Route> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let hex = |at: usize| u32::from_str_radix(fields.get(at)?, 16).ok();
    let (destination, flags, mask) = (hex(1)?, hex(3)?, hex(7)?);
    let address = u32::from_ne_bytes(address.octets());
    (flags & (UP | REJECT) == UP && address & mask == destination).then_some(Route {
        interface: (*fields.first()?).to_owned(),
        prefix_len: mask.count_ones(),
        metric: fields.get(6)?.parse().ok()?,
    })
}

/// `destination prefix_len source prefix_len next_hop metric refs use flags interface`, all in hexadecimal digits.
fn route_v6(line: &str, address: Ipv6Addr) -> Option<Route> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let hex = |at: usize| u32::from_str_radix(fields.get(at)?, 16).ok();
    let destination = u128::from_str_radix(fields.first()?, 16).ok()?;
    let (prefix_len, metric, flags) = (hex(1)?, hex(5)?, hex(8)?);
    let mask = u128::MAX.checked_shl(128_u32.checked_sub(prefix_len)?).unwrap_or(0);
    (flags & (UP | REJECT) == UP && address.to_bits() & mask == destination).then_some(Route {
        interface: (*fields.get(9)?).to_owned(),
        prefix_len,
        metric,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::made_up::Machine;

    const ROUTES: &str = "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\t010200C0\t0003\t0\t0\t0\t00000000\t0\t0\t0
bond0\t0000000A\t00000000\t0001\t0\t0\t100\t000000FF\t0\t0\t0
wlan0\t0000000A\t00000000\t0001\t0\t0\t600\t000000FF\t0\t0\t0
eth9\t0001000A\t00000000\t0000\t0\t0\t0\t00FFFFFF\t0\t0\t0
eth1\t0002000A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0";
    const ROUTES_V6: &str = "\
fd000000000000000000000000000000 40 00000000000000000000000000000000 00 00000000000000000000000000000000 00000100 00000001 00000000 00000001     eth0
00000000000000000000000000000000 00 00000000000000000000000000000000 00 fd000000000000000000000000000001 00000400 00000003 00000000 00000003     eth1
00000000000000000000000000000000 00 00000000000000000000000000000000 00 00000000000000000000000000000000 ffffffff 00000001 00000000 00200200       lo";

    fn name_to(address: &str) -> Option<String> {
        let machine = Machine::with(&[("proc/net/route", ROUTES), ("proc/net/ipv6_route", ROUTES_V6)]);
        machine.system().interface_to(address.parse().unwrap()).map(|interface| interface.name)
    }

    #[test]
    fn the_narrowest_route_in_use_wins_and_then_the_metric() {
        for (address, interface) in [
            ("192.0.2.7", "eth0"),
            ("10.0.1.1", "bond0"),
            ("10.0.2.1", "eth1"),
            ("127.0.0.9", "lo"),
            ("::ffff:10.0.2.1", "eth1"),
            ("fd00::7", "eth0"),
            ("fd00:1::7", "eth1"),
            ("::1", "lo"),
        ] {
            assert_eq!(name_to(address).as_deref(), Some(interface), "{address}");
        }
        assert_eq!(Machine::with(&[]).system().interface_to("10.0.0.1".parse().unwrap()), None);
    }

    #[test]
    fn an_interface_reports_what_its_driver_knows() {
        let machine = Machine::with(&[
            ("sys/class/net/eth0/mtu", "9000"),
            ("sys/class/net/eth0/speed", "25000"),
            ("sys/class/net/tap0/speed", "-1"),
        ]);
        let known = Interface { name: "eth0".into(), mtu: Some(9000), megabits_per_second: Some(25_000) };
        assert_eq!(machine.system().interface("eth0"), known);
        let unknown = Interface { name: "tap0".into(), mtu: None, megabits_per_second: None };
        assert_eq!(machine.system().interface("tap0"), unknown);
    }
}
