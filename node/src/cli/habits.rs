//! Hints for command lines that people type from their habits with mc, aws, ceph or garage.
//!
//! Only a line that does not parse gets a hint, so no entry here can change what a command does.

use clap::error::{ContextKind, ErrorKind};
use std::ffi::OsString;

/// The mistake in a command line.
#[derive(Clone, Copy)]
enum Mistake {
    /// One of these words, separated by spaces, is not a command or not an option here.
    Unknown(&'static str),
    /// There are too many or too few arguments, or one has the wrong form.
    Arguments,
}
use Mistake::{Arguments, Unknown};

const STATUS: &str = "`ashlar status` shows health, nodes, drives and capacity";
const USER_GROUPS: &str = "`ashlar group` is for metadata groups, which have numbers. For groups of users, run \
     `ashlar user group create NAME`, `ashlar user group add NAME USER` or `ashlar user group list`";
const JOIN: &str = "run `ashlar cluster token` on a member, then `ashlar cluster join --peer HOST:PORT --token TOKEN` \
     on the new node, with the member's RPC address";
const OBJECTS: &str = "objects are read and written with an S3 client, for example \
     `aws --endpoint-url URL s3 cp FILE s3://BUCKET/`. For buckets, see `ashlar bucket`";
const VERSIONING: &str = "create the bucket, then enable versioning with an S3 client:\n  \
     aws --endpoint-url URL s3api put-bucket-versioning --bucket BUCKET --versioning-configuration Status=Enabled\n\
     To keep deleted and overwritten objects without versioning, run `ashlar bucket history BUCKET --keep 7d`";
const LIFECYCLE: &str = "set lifecycle rules with an S3 client, for example \
     `aws s3api put-bucket-lifecycle-configuration`. `ashlar bucket lifecycle plan BUCKET` previews them";
const QUOTA: &str = "set a quota with `ashlar bucket quota BUCKET --bytes SIZE --objects N`";
const SETTINGS: &str =
    "`ashlar cluster settings` lists the settings, and `ashlar cluster set KEY VALUE` changes one";
const SERVICE_ACCOUNT: &str = "name the user with an option: `ashlar service-account create --user USER`";

/// The first words of the line, its mistake, and the hint. The first match wins.
const HINTS: &[(&str, Mistake, &str)] = &[
    ("group", Unknown("create add delete remove rm enable disable"), USER_GROUPS),
    ("group info", Arguments, USER_GROUPS),
    ("group show", Arguments, USER_GROUPS),
    (
        "user group",
        Unknown("info show"),
        "`ashlar user group list` shows the policies and members of all groups",
    ),
    (
        "user group",
        Arguments,
        "the forms are `ashlar user group create NAME` and `ashlar user group add NAME USER`",
    ),
    ("user key", Unknown("list ls info show"), "`ashlar user info USER` shows the access keys of a user"),
    ("user", Unknown("policy attach"), "give a user a policy with `ashlar policy attach POLICY USER`"),
    ("user", Unknown("svcacct accesskey"), SERVICE_ACCOUNT),
    ("user", Unknown("--uid"), "the ID is an argument: `ashlar user create ID`"),
    ("user add", Arguments, "the form is `ashlar user add ID [--access-key KEY --secret-key SECRET]`"),
    ("service-account create", Arguments, SERVICE_ACCOUNT),
    ("service-account add", Arguments, SERVICE_ACCOUNT),
    ("policy", Unknown("set"), "give a user a policy with `ashlar policy attach POLICY USER`"),
    (
        "policy attach",
        Arguments,
        "run `ashlar policy attach POLICY USER` or `ashlar policy attach POLICY --group NAME`",
    ),
    ("bucket", Unknown("--versioning --with-versioning versioning version"), VERSIONING),
    (
        "bucket",
        Unknown("--with-lock --object-lock --object-lock-enabled-for-bucket"),
        "create a bucket with object lock with an S3 client:\n  \
         aws --endpoint-url URL s3api create-bucket --bucket BUCKET --object-lock-enabled-for-bucket",
    ),
    ("bucket", Unknown("--quota set-quotas --max-size --max-objects --size"), QUOTA),
    (
        "bucket allow",
        Unknown("--key"),
        "grants go to users: `ashlar bucket allow BUCKET --user USER --read --write`",
    ),
    ("bucket lifecycle", Unknown("add create put set rule"), LIFECYCLE),
    (
        "bucket",
        Unknown("policy website cors tag"),
        "set this with an S3 client, for example `aws s3api put-bucket-policy`. To give a user access, run \
         `ashlar bucket allow BUCKET --user USER --read --write`",
    ),
    ("cluster", Unknown("status info health"), STATUS),
    ("cluster", Unknown("create"), "`ashlar cluster init` creates a cluster"),
    ("cluster", Unknown("get config"), SETTINGS),
    (
        "cluster init",
        Unknown("--profile"),
        "choose the profile later: `ashlar cluster bootstrap --profile K+M`",
    ),
    ("cluster join", Arguments, JOIN),
    ("node", Unknown("add join connect"), JOIN),
    (
        "node",
        Unknown("status info show id"),
        "`ashlar node list` shows the state and the addresses of all nodes",
    ),
    ("drive", Unknown("status info show"), "`ashlar drive list` shows the state and the usage of all drives"),
    // Options that are unknown to most commands.
    (
        "",
        Unknown("--config"),
        "this command reads no configuration file. A command that talks to a node finds it with \
         `--admin DATA_DIR/admin.sock`, where DATA_DIR is `data_dir` in that file. The node of /etc/ashlar/node.toml \
         needs no option",
    ),
    ("", Unknown("--output --format"), "commands that talk to a node print JSON with `--json`"),
    ("", Unknown("--profile"), "with `--endpoint URL`, the variable AWS_PROFILE selects the keys"),
    (
        "",
        Unknown("--insecure --no-verify-ssl --ca-bundle"),
        "certificates are always verified. Set AWS_CA_BUNDLE to the file with your certificate authority",
    ),
];

/// Words that are not commands of `ashlar` itself, and their hints.
const FOREIGN_COMMANDS: &[(&str, &str)] = &[
    ("health info df stats -s", STATUS),
    ("ls", "`ashlar bucket list` lists buckets. List objects with an S3 client, such as `aws s3 ls`"),
    ("mb", "`ashlar bucket create BUCKET` creates a bucket"),
    ("rb", "`ashlar bucket delete BUCKET` deletes an empty bucket"),
    ("cp mv rm cat get put sync mirror s3 s3api", OBJECTS),
    ("admin", "leave out `admin` and the alias: `ashlar status`, `ashlar user list`, `ashlar policy list`"),
    (
        "alias configure login",
        "choose a cluster with `--endpoint URL` or ASHLAR_ENDPOINT; keys come from AWS_PROFILE",
    ),
    ("iam", "see `ashlar user`, `ashlar user group` and `ashlar policy`"),
    ("config settings", SETTINGS),
    ("init", "`ashlar cluster init` creates a cluster"),
    ("join", JOIN),
    ("start serve run", "`ashlar server --config FILE` runs a node, and `ashlar dev` runs a local cluster"),
    ("osd disk", "`ashlar drive list` shows all drives"),
    (
        "layout",
        "data is placed automatically. See `ashlar cluster bootstrap`, `ashlar node label` and `ashlar plan`",
    ),
    (
        "heal repair scrub worker",
        "repair and scrub run automatically. See `ashlar jobs` and `ashlar jobs run scrub`",
    ),
    ("quota", QUOTA),
    ("ilm lifecycle", LIFECYCLE),
    ("replicate replication", "see `ashlar bucket replicate` for one bucket, and `ashlar site` for all"),
];

/// The hint for a command line, without the program's name, that failed to parse with `error`.
pub(super) fn hint(line: &[OsString], error: &clap::Error) -> Option<&'static str> {
    let context = |kind| error.get(kind).map(ToString::to_string);
    let unknown = if error.kind() == ErrorKind::InvalidSubcommand {
        context(ContextKind::InvalidSubcommand)
    } else if error.kind() == ErrorKind::UnknownArgument {
        context(ContextKind::InvalidArg).filter(|argument| argument.starts_with('-'))
    } else {
        None
    };
    let is_among = |words: &str| words.split(' ').any(|word| unknown.as_deref() == Some(word));
    let argument_errors = [
        ErrorKind::UnknownArgument,
        ErrorKind::MissingRequiredArgument,
        ErrorKind::ArgumentConflict,
        ErrorKind::ValueValidation,
    ];
    let begins_with = |words: &str| {
        words.split_whitespace().enumerate().all(|(at, word)| line.get(at).is_some_and(|typed| typed == word))
    };
    if unknown.as_deref().is_some_and(begins_with)
        && let Some((_, hint)) = FOREIGN_COMMANDS.iter().find(|(words, _)| is_among(words))
    {
        return Some(hint);
    }
    let applies = |mistake: Mistake| match mistake {
        Unknown(words) => is_among(words),
        Arguments => unknown.is_none() && argument_errors.contains(&error.kind()),
    };
    HINTS.iter().find(|(words, mistake, _)| begins_with(words) && applies(*mistake)).map(|(.., hint)| *hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::command;

    fn hint_for(line: &str) -> Option<&'static str> {
        let words: Vec<OsString> =
            ["ashlar"].into_iter().chain(line.split_whitespace()).map(Into::into).collect();
        hint(&words[1..], &command().try_get_matches_from(&words).expect_err(line))
    }

    #[test]
    fn habits_get_their_hints() {
        for (line, expected) in [
            ("group create staff", "ashlar user group create"),
            ("group info staff", "ashlar user group list"),
            ("cluster init --config node.toml", "--admin DATA_DIR/admin.sock"),
            ("status --config=node.toml", "--admin DATA_DIR/admin.sock"),
            ("cluster join host:9100", "--peer HOST:PORT"),
            ("bucket create photos --versioning", "put-bucket-versioning"),
            ("policy attach myminio readwrite --user alice", "attach POLICY USER"),
            ("user add alice secret", "--secret-key"),
        ] {
            let hint = hint_for(line);
            assert!(hint.is_some_and(|hint| hint.contains(expected)), "{line}: {hint:?}");
        }
    }

    #[test]
    fn help_and_typing_errors_are_left_to_clap() {
        for line in ["group --help", "user group", "group lsit", "cluster join --pear x", "key mb", "stauts"]
        {
            assert_eq!(hint_for(line), None, "{line}");
        }
    }

    /// Fails when a hinted word becomes a real command or option.
    #[test]
    fn every_unknown_word_gets_its_hint() {
        let foreign = FOREIGN_COMMANDS.iter().map(|(words, hint)| ("", Unknown(words), *hint));
        for (start, mistake, hint) in HINTS.iter().copied().chain(foreign) {
            let Unknown(words) = mistake else { continue };
            for word in words.split(' ') {
                assert_eq!(hint_for(&format!("{start} {word}")), Some(hint), "{start} {word}");
            }
        }
    }

    #[test]
    fn hints_name_only_commands_and_options_that_exist() {
        let root = command();
        let hints = HINTS.iter().map(|(.., hint)| hint).chain(FOREIGN_COMMANDS.iter().map(|(_, hint)| hint));
        for line in hints.flat_map(|hint| hint.split('`')).filter_map(|text| text.strip_prefix("ashlar ")) {
            let mut command = &root;
            for word in line.split(' ') {
                if let Some(option) = word.trim_start_matches('[').strip_prefix("--") {
                    assert!(command.get_arguments().any(|known| known.get_long() == Some(option)), "{line}");
                } else if command.has_subcommands() {
                    command = command.find_subcommand(word).expect(line);
                }
            }
        }
    }
}
