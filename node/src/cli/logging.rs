//! Logging to standard error, one line per event.

use std::env;
use tracing::Level;
use tracing_subscriber::{
    Layer, Registry,
    filter::{LevelFilter, Targets},
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

/// A level, or levels by module: `info`, `warn,ashlar_datapath=debug`.
const LEVELS: &str = "ASHLAR_LOG";
/// `json` selects one JSON object per line. Anything else selects text.
const FORMAT: &str = "ASHLAR_LOG_FORMAT";

/// Logs every vote and every attempt to reach a node that is down.
const CHATTER: &str = "openraft";

/// A level for `NODE` also applies to `NODE_PARTS`, whose messages have that target in earlier releases.
const NODE: &str = "ashlar_node";
const NODE_PARTS: [&str; 4] = ["ashlar_admin", "ashlar_member", "ashlar_gateway", "ashlar_jobs"];

pub(super) fn log(default: Level) {
    let wanted = env::var(LEVELS).unwrap_or_default();
    let levels = levels(&wanted, default);
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_ansi(false);
    let lines: Box<dyn Layer<Registry> + Send + Sync> =
        if env::var(FORMAT).is_ok_and(|format| format.trim().eq_ignore_ascii_case("json")) {
            lines.json().flatten_event(true).boxed()
        } else {
            lines.boxed()
        };
    let is_wrong = levels.is_none();
    let levels = levels.unwrap_or_else(|| quiet(Targets::new().with_default(default)));
    // These log every attempt to reach a target, and the first also its credentials. The job reports their errors.
    let levels = levels.with_target("async_nats", LevelFilter::OFF).with_target("rskafka", LevelFilter::OFF);
    // If the process already has a subscriber, that one stays.
    let _ =
        tracing_subscriber::registry().with(lines.with_filter(crate::log_level::filter(levels))).try_init();
    if is_wrong {
        tracing::warn!(
            wanted,
            "{LEVELS} is not a valid list of log levels; ignoring it. Use for example `info` or \
             `warn,ashlar_datapath=debug`"
        );
    }
}

/// `None` if the text is not a valid list of levels.
fn levels(wanted: &str, default: Level) -> Option<Targets> {
    let wanted = wanted.trim();
    if wanted.is_empty() {
        return Some(quiet(Targets::new().with_default(default)));
    }
    let levels: Targets = wanted.to_ascii_lowercase().parse().ok()?;
    // The parser would read a mistyped level as a module to trace.
    let is_module = |word: &str| !word.contains('=') && word.trim().parse::<LevelFilter>().is_err();
    if wanted.split(',').any(is_module) {
        return None;
    }
    let levels = with_node_parts(levels);
    let levels = if levels.default_level().is_none() { levels.with_default(default) } else { levels };
    // The HTTP/2 library prints malformed URLs, query included, at debug level. It does so only on request.
    let names_http2 = levels.iter().any(|(target, _)| target.starts_with("h2"));
    let is_verbose = levels.default_level().is_some_and(|level| level >= LevelFilter::DEBUG);
    let levels =
        if is_verbose && !names_http2 { levels.with_target("h2", LevelFilter::INFO) } else { levels };
    let names_it = levels.iter().any(|(target, _)| target.starts_with(CHATTER));
    Some(if names_it { levels } else { quiet(levels) })
}

/// Copies the entries for `NODE` and its modules to each of `NODE_PARTS` that has no entry of its own for them.
fn with_node_parts(levels: Targets) -> Targets {
    let mut copies = Vec::new();
    for (target, level) in levels.iter() {
        let Some(module) = target.strip_prefix(NODE) else { continue };
        for part in NODE_PARTS {
            let copy = format!("{part}{module}");
            if !levels.iter().any(|(named, _)| named.starts_with(part) && copy.starts_with(named)) {
                copies.push((copy, level));
            }
        }
    }
    levels.with_targets(copies)
}

/// Silences `CHATTER`, unless the default level is `debug` or `trace`.
fn quiet(levels: Targets) -> Targets {
    let asks_for_all = levels.default_level().is_some_and(|level| level >= LevelFilter::DEBUG);
    if asks_for_all { levels } else { levels.with_target(CHATTER, LevelFilter::OFF) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_global_or_per_module() {
        let would = |wanted: &str, target: &str, level: Level| {
            levels(wanted, Level::INFO).map(|levels| levels.would_enable(target, &level))
        };
        for (wanted, target, level, expected) in [
            ("", "ashlar_node", Level::INFO, true),
            ("", "ashlar_node", Level::DEBUG, false),
            ("", "openraft::core", Level::ERROR, false),
            ("trace", "h2::server", Level::DEBUG, false),
            ("info,h2=debug", "h2::server", Level::DEBUG, true),
            ("WARN", "ashlar_node", Level::INFO, false),
            ("debug", "openraft::core", Level::DEBUG, true),
            ("warn,ashlar_datapath=debug", "ashlar_datapath::read", Level::DEBUG, true),
            ("warn,ashlar_datapath=debug", "ashlar_node", Level::INFO, false),
            ("ashlar_datapath=debug", "ashlar_node", Level::INFO, true),
            ("ashlar_node=debug", "ashlar_member::shards", Level::DEBUG, true),
            ("ashlar_node=error", "ashlar_gateway", Level::WARN, false),
            ("ashlar_node=debug", "ashlar_datapath", Level::DEBUG, false),
            ("ashlar_node=debug,ashlar_jobs=warn", "ashlar_jobs", Level::INFO, false),
            ("ashlar_node=debug,ashlar_member::tls=warn", "ashlar_member::tls", Level::INFO, false),
            ("ashlar_node=debug,ashlar_member::tls=warn", "ashlar_member::shards", Level::DEBUG, true),
            ("ashlar_node::shards=debug", "ashlar_member::shards::health", Level::DEBUG, true),
            ("ashlar_node::shards=debug", "ashlar_member::tls", Level::DEBUG, false),
            ("info,openraft=warn", "openraft::core", Level::WARN, true),
        ] {
            assert_eq!(would(wanted, target, level), Some(expected), "{wanted} {target} {level}");
        }
        for wrong in ["verbose", "info,datapath", "a=b"] {
            assert_eq!(would(wrong, "", Level::INFO), None, "{wrong}");
        }
    }
}
