//! The bottleneck of a run: what kept it from being faster, as far as the clients' machine and the store tell.

use crate::{
    machine::Machine,
    plan::Plan,
    servers::{Drive, Server},
};

/// A share of a processor, a device or a link from which on it is taken for what limits the run.
const BUSY: f64 = 0.9;
/// Part of the time spent on flushes from which on they are taken for what limits the run: each write waits for one.
const FLUSHING: f64 = 0.6;
/// Part of all processors from which on the clients themselves are taken for what limits the run.
const CLIENTS_BUSY: f64 = 0.6;
/// Times that the writes of a slow drive take, against the median of all.
const SLOW: f64 = 4.0;

/// The first thing on the way of a request that is used up.
pub(crate) fn bottleneck(machine: Option<&Machine>, servers: &[Server], plan: &Plan) -> String {
    if let Some(rate) = plan.rate {
        return format!(
            "the requested rate of {rate} requests per second: latencies show whether the store kept up"
        );
    }
    let of_clients = machine.and_then(clients_limit);
    let found = of_clients.or_else(|| servers_limit(servers)).or_else(|| machine.and_then(devices_limit));
    found.unwrap_or_else(|| match (machine, servers) {
        (None, []) => "unknown: this system does not report its utilization".to_owned(),
        (_, []) => {
            "nothing on this machine: the store, the network, or too few clients. Double the clients: if \
             the rate does not rise, they are not the limit"
                .to_owned()
        }
        (_, _) => "no resource on this machine or in the store: too few clients, or the network between them"
            .to_owned(),
    })
}

fn percent(part: f64) -> String {
    format!("{:.0} %", part * 100.0)
}

fn clients_limit(machine: &Machine) -> Option<String> {
    if machine.clients >= CLIENTS_BUSY {
        return Some(format!(
            "the clients: they used {} of this machine's processors; run them on more machines",
            percent(machine.clients)
        ));
    }
    if machine.busy >= BUSY {
        return Some(format!(
            "the processors of this machine, {} busy: {} used by the clients, the rest by other programs, \
             such as a local store",
            percent(machine.busy),
            percent(machine.clients)
        ));
    }
    let link = machine.links.iter().find(|link| link.busy >= BUSY)?;
    Some(format!("the network: the link {} of this machine is {} busy", link.name, percent(link.busy)))
}

fn servers_limit(servers: &[Server]) -> Option<String> {
    let drives: Vec<(&Server, &Drive)> =
        servers.iter().flat_map(|server| server.drives.iter().map(move |drive| (server, drive))).collect();
    let mut waits: Vec<f64> = drives.iter().map(|(_, drive)| drive.write_ms).collect();
    waits.sort_by(f64::total_cmp);
    let usual = waits.get(waits.len() / 2).copied().unwrap_or_default();
    let slowest = drives.iter().max_by(|(_, a), (_, b)| a.write_ms.total_cmp(&b.write_ms));
    if let Some((server, drive)) = slowest.filter(|(_, drive)| usual > 0.0 && drive.write_ms >= SLOW * usual)
    {
        return Some(format!(
            "a slow drive: {} of {} takes {:.1} ms per write, the others {usual:.1} ms",
            drive.name, server.name, drive.write_ms
        ));
    }
    if let Some((server, drive)) = drives.iter().find(|(_, drive)| drive.flushing >= FLUSHING) {
        let possible = drive.of_preflight.map_or(String::new(), |part| {
            format!(", {} of the flush rate that preflight measured", percent(part))
        });
        return Some(format!(
            "flushes: the drive {} of {} spent {} of the time flushing{possible}",
            drive.name,
            server.name,
            percent(drive.flushing)
        ));
    }
    let share = |server: &Server| server.processors.map_or(0.0, |processors| server.cores / processors);
    let server = servers.iter().find(|server| share(server) >= BUSY)?;
    Some(format!("the processors of {}, {} busy", server.name, percent(share(server))))
}

fn devices_limit(machine: &Machine) -> Option<String> {
    if let Some(device) = machine.devices.iter().find(|device| device.flushing >= FLUSHING) {
        let part = percent(device.flushing);
        return Some(format!("flushes: the device {} spent {part} of the time flushing", device.name));
    }
    let busiest = machine.devices.iter().max_by(|a, b| a.busy.total_cmp(&b.busy));
    let device = busiest.filter(|device| device.busy >= BUSY)?;
    Some(format!("the device {} of this machine, {} busy", device.name, percent(device.busy)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        compare::tests::report,
        machine::{Device, Link},
    };

    fn machine(busy: f64, clients: f64, device_busy: f64, flushing: f64) -> Machine {
        let device = |busy, flushing| Device {
            name: "sda".to_owned(),
            busy,
            flushing,
            read_mib_per_second: 0.0,
            written_mib_per_second: 0.0,
        };
        Machine {
            processors: 2,
            busy,
            clients,
            devices: vec![device(0.1, 0.0), device(device_busy, flushing)],
            links: Vec::new(),
        }
    }

    #[test]
    fn the_first_thing_that_is_used_up_is_named() {
        let mut plan = report(1000, 1).plan;
        for (machine, word) in [
            (machine(0.99, 0.7, 1.0, 0.0), "the clients"),
            (machine(0.95, 0.3, 1.0, 0.0), "the processors"),
            (machine(0.5, 0.3, 0.97, 0.0), "the device sda"),
            (machine(0.5, 0.3, 0.97, 0.8), "flushes: the device sda spent 80 %"),
            (machine(0.5, 0.3, 0.5, 0.0), "nothing on this machine"),
        ] {
            let said = bottleneck(Some(&machine), &[], &plan);
            assert!(said.starts_with(word), "{said}");
        }
        let links = vec![Link { name: "eth0".to_owned(), busy: 0.97 }];
        let said = bottleneck(Some(&Machine { links, ..machine(0.5, 0.3, 0.97, 0.0) }), &[], &plan);
        assert!(said.starts_with("the network: the link eth0"), "{said}");
        plan.rate = Some(5.0);
        assert!(bottleneck(None, &[], &plan).starts_with("the requested rate"));
    }

    #[test]
    fn the_store_is_named_with_the_part_that_holds_it_up() {
        let plan = report(1000, 1).plan;
        let drive = |write_ms, flushing| Drive {
            name: format!("d{write_ms}"),
            flushes_per_second: 100.0,
            flushing,
            write_ms,
            of_preflight: Some(0.62),
        };
        let server = |cores, drives| Server {
            name: "n1".to_owned(),
            cores,
            processors: Some(4.0),
            read_mib_per_second: 0.0,
            written_mib_per_second: 0.0,
            drives,
        };
        for (server, word) in [
            (
                server(1.0, vec![drive(2.0, 0.9), drive(3.0, 0.9), drive(40.0, 0.9)]),
                "a slow drive: d40 of n1",
            ),
            (server(1.0, vec![drive(2.0, 0.9), drive(3.0, 0.1)]), "flushes: the drive d2 of n1 spent 90 %"),
            (server(3.9, vec![drive(2.0, 0.1)]), "the processors of n1"),
            (server(1.0, vec![drive(2.0, 0.1)]), "no resource on this machine"),
        ] {
            let said = bottleneck(Some(&machine(0.3, 0.2, 0.5, 0.0)), &[server], &plan);
            assert!(said.starts_with(word), "{said}");
        }
    }
}
