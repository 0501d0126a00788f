//! Programs of this machine, by the ports that they listen on (<https://docs.kernel.org/filesystems/proc.html>).

use super::Counters;
use http::uri::Authority;
use rustix::param::clock_ticks_per_second;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::IpAddr,
    path::Path,
};

/// States of a socket in `/proc/net/tcp`.
const CONNECTED: &str = "01";
const LISTENING: &str = "0A";

/// A line of `/proc/net/tcp`. Addresses are in the kernel's notation.
#[derive(Clone, Debug)]
struct Socket {
    local: String,
    remote: String,
    state: String,
}

/// The processes that listen at these addresses of this machine, and the other local nodes of their store. Empty for
/// programs of other users, unless this one is root's.
pub(super) fn processes<'a>(hosts: impl Iterator<Item = &'a Authority>) -> BTreeSet<u32> {
    let ports: BTreeSet<u16> =
        hosts.filter(|host| is_here(host.host())).filter_map(Authority::port_u16).collect();
    if ports.is_empty() {
        return BTreeSet::new();
    }
    let tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].map(|table| fs::read_to_string(table).unwrap_or_default());
    let sockets = tables.iter().flat_map(|table| table.lines()).filter_map(socket).collect();
    let program = |process: u32| fs::read_link(format!("/proc/{process}/exe")).ok();
    nodes(&ports, &by_process(&sockets), |a, b| program(a).is_some_and(|a| Some(a) == program(b)))
}

/// A further node is a server that runs the same program as a known node, and has a connection with it. Neither clients
/// nor the nodes of another cluster are that.
fn nodes(
    ports: &BTreeSet<u16>,
    sockets: &BTreeMap<u32, Vec<Socket>>,
    is_same_program: impl Fn(u32, u32) -> bool,
) -> BTreeSet<u32> {
    let with = |process: u32, state: &'static str| {
        sockets.get(&process).into_iter().flatten().filter(move |socket| socket.state == state)
    };
    let is_asked = |socket: &Socket| {
        let port = socket.local.rsplit_once(':').and_then(|(_, port)| u16::from_str_radix(port, 16).ok());
        port.is_some_and(|port| ports.contains(&port))
    };
    let servers = sockets.keys().copied().filter(|process| with(*process, LISTENING).next().is_some());
    let (mut next, mut others): (Vec<u32>, Vec<u32>) =
        servers.partition(|process| with(*process, LISTENING).any(is_asked));
    let mut found = BTreeSet::new();
    while let Some(node) = next.pop() {
        found.insert(node);
        let ends: BTreeSet<_> = with(node, CONNECTED).map(|socket| (&socket.remote, &socket.local)).collect();
        next.extend(others.extract_if(.., |other| {
            with(*other, CONNECTED).any(|socket| ends.contains(&(&socket.local, &socket.remote)))
                && is_same_program(node, *other)
        }));
    }
    found
}

fn is_here(host: &str) -> bool {
    let address = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

/// With the name that links to it have in `/proc/PID/fd`.
fn socket(line: &str) -> Option<(String, Socket)> {
    // sl local_address rem_address st tx_queue:rx_queue tr:tm->when retrnsmt uid timeout inode
    let fields: Vec<&str> = line.split_ascii_whitespace().collect();
    let [_, local, remote, state, _, _, _, _, _, inode, ..] = fields[..] else { return None };
    // A server that listens on IPv6 sees both ends of an IPv4 connection as mapped addresses.
    let plain = |address: &str| {
        let mapped = ["0000000000000000FFFF0000", "00000000000000000000FFFF"];
        mapped.iter().find_map(|prefix| address.strip_prefix(prefix)).unwrap_or(address).to_owned()
    };
    Some((
        format!("socket:[{inode}]"),
        Socket { local: plain(local), remote: plain(remote), state: state.to_owned() },
    ))
}

fn by_process(sockets: &BTreeMap<String, Socket>) -> BTreeMap<u32, Vec<Socket>> {
    let own = |process: u32| {
        let open = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
        let links = open.filter_map(|file| fs::read_link(file.path()).ok());
        (process, links.filter_map(|link| sockets.get(link.to_str()?).cloned()).collect())
    };
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    all.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).map(own).collect()
}

/// `None`: it has ended.
pub(super) fn counters(process: u32) -> Option<Counters> {
    let folder = Path::new("/proc").join(process.to_string());
    let stat = fs::read_to_string(folder.join("stat")).ok()?;
    let io = fs::read_to_string(folder.join("io")).unwrap_or_default();
    parse(&stat, &io, clock_ticks_per_second() as f64)
}

fn parse(stat: &str, io: &str, ticks_per_second: f64) -> Option<Counters> {
    // The second field is the program's name in brackets and may hold anything.
    let mut times = stat.rsplit_once(')')?.1.split_ascii_whitespace().skip(11);
    let mut ticks = || times.next()?.parse::<f64>().ok();
    let bytes =
        |name: &str| io.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok()).unwrap_or(0.0);
    Some(Counters {
        cpu_seconds: (ticks()? + ticks()?) / ticks_per_second,
        read: bytes("read_bytes:"),
        written: bytes("write_bytes:"),
        ..Counters::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    #[test]
    fn the_program_that_listens_is_found() {
        // Only looked for in the kernel's tables: nobody connects.
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let host: Authority = format!("localhost:{}", listener.local_addr().unwrap().port()).parse().unwrap();
        let other: Authority = "s3.example.net:443".parse().unwrap();
        assert_eq!(processes([&host, &other].into_iter()), BTreeSet::from([std::process::id()]));
        assert!(counters(std::process::id()).is_some());
        drop(listener);
        assert_eq!(processes([&host].into_iter()), BTreeSet::new());
    }

    #[test]
    fn the_other_nodes_of_the_store_are_found_and_nothing_else() {
        let line = |local: &str, remote: &str, state| {
            socket(&format!("0: {local} {remote} {state} 0 0 0 0 0 1")).unwrap().1
        };
        let at = |port: u16| format!("0100007F:{port:04X}");
        let mapped = |port| format!("0000000000000000FFFF0000{}", at(port));
        let listens = |port| line(&at(port), "00000000:0000", LISTENING);
        let connected = |local, remote| line(&at(local), &at(remote), CONNECTED);
        let sockets = BTreeMap::from([
            (1, vec![listens(10), connected(11, 20), connected(10, 41), connected(10, 51)]),
            (2, vec![listens(20), line(&mapped(20), &mapped(11), CONNECTED), connected(20, 31)]),
            (3, vec![listens(30), connected(31, 20)]),
            // A client, a proxy, and a node of another cluster.
            (4, vec![connected(41, 10)]),
            (5, vec![listens(50), connected(51, 10)]),
            (6, vec![listens(60)]),
        ]);
        assert_eq!(nodes(&BTreeSet::from([10]), &sockets, |_, other| other != 5), BTreeSet::from([1, 2, 3]));
    }

    #[test]
    fn names_of_programs_do_not_move_the_fields() {
        let stat = "7 (a ) b) S 1 1 1 0 -1 0 0 0 0 0 150 50 0 0";
        let counters = parse(stat, "rchar: 9\nread_bytes: 4096\nwrite_bytes: 8192\n", 100.0).unwrap();
        assert_eq!((counters.cpu_seconds, counters.read, counters.written), (2.0, 4096.0, 8192.0));
    }
}
