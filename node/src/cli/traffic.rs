//! `ashlar traffic`.

use super::{Admin, print_json, print_warnings, status::rounded};
use ashlar_member::{cluster::settings::duration::show_duration, size::show_size};
use ashlar_proto::admin as wire;
use ashlar_s3api::http_date::format_iso_seconds;
use ashlar_types::Timestamp;

const SAMPLES_A_LINE: usize = 30;

pub(super) async fn run(admin: Admin) -> anyhow::Result<()> {
    let reply = admin.ask(wire::TrafficRequest {}).await?;
    print_warnings(&reply.missing_nodes);
    if admin.json {
        return print_json(&reply);
    }
    println!(
        "{:<10}{:>12}{:>8}{:>12}{:>12}{:>14}",
        "FROM (UTC)", "REQUESTS", "5XX", "RECEIVED", "SENT", "HIGHEST P99"
    );
    for samples in reply.samples.rchunks(SAMPLES_A_LINE).rev() {
        let sum = |field: fn(&wire::TrafficSample) -> u64| samples.iter().map(field).sum::<u64>();
        println!(
            "{:<10}{:>12}{:>8}{:>12}{:>12}{:>11} ms",
            &format_iso_seconds(Timestamp(samples[0].start_ms))[11..19],
            sum(|sample| sample.requests),
            sum(|sample| sample.errors),
            show_size(sum(|sample| sample.received_bytes)),
            show_size(sum(|sample| sample.sent_bytes)),
            samples.iter().map(|sample| sample.p99_us.div_ceil(1000)).max().unwrap_or(0)
        );
    }
    let about = |seconds| show_duration(rounded(seconds));
    match reply.growth.map(|growth| (about(growth.seconds), growth.full_in_seconds)) {
        None => println!("A forecast of the space needs ten minutes of history."),
        Some((watched, None)) => println!("The used space has not grown in the last {}.", watched),
        Some((watched, Some(left))) => {
            println!("At the rate of the last {}, the drives are full in {}.", watched, about(left))
        }
    }
    Ok(())
}
