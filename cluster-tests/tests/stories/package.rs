//! The Debian package of the binary under test: the same bytes each time, installed as apt would, and then a node that
//! keeps an object. The RPM package is read and unpacked: there is no system here that could install it.
//!
//! It is installed into a copy of this machine that is gone with the node: an overlay of the root file system in a mount
//! namespace. That needs root, a Debian with Python 3.11, and a kernel that allows both; skips loudly without them.

use anyhow::{Context, Result, ensure};
use ashlar_cluster_tests::{
    binary, cli,
    client::{self, Access, check_whole},
    content::Content,
    ports::Port,
    process::tail,
    story::{Story, skip},
    until::{Probe, until},
};
use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};
use tokio::process::Command;

const BUCKET: &str = "packed";
const KEY: &str = "key";
const LEN: u64 = 3 << 20;
const UP_WITHIN: Duration = Duration::from_secs(60);

/// The script's first argument, `$1`, is the directory in which it makes a root of its own. It ends with 77 where it may not.
const COPY: &str = r#"
    cd "$1" && mkdir upper work root
    mount -t overlay overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" root || exit 77
    mount --rbind /proc root/proc && mount --rbind /dev root/dev || exit 77
    chroot root dpkg --version >/dev/null && chroot root python3 -c 'import tomllib' || exit 77
"#;

/// `$2` is the package, `$3` and `$4` are the ports of the node. Becomes the node.
const INSTALL: &str = r#"
    set -e
    cp "$2" root/tmp/ashlar.deb
    chroot root dpkg --install /tmp/ashlar.deb
    # A node that nobody configured does not start.
    ! chroot root ashlar server --config /etc/ashlar/node.toml

    chroot root ashlar preflight --json --drive /srv | grep -q 'service user ashlar cannot write to /srv'

    for drive in d1 d2; do
        chroot root install -d -o ashlar -g ashlar /srv/ashlar/$drive
    done
    sed -i "s/^s3_listen = .*/s3_listen = '127.0.0.1:$3'/; s/^rpc_listen = .*/rpc_listen = '127.0.0.1:$4'/" \
        root/etc/ashlar/node.toml
    cat >>root/etc/ashlar/node.toml <<END
drives = [{ path = "/srv/ashlar/d1", capacity = "4 GiB" }, { path = "/srv/ashlar/d2", capacity = "4 GiB" }]
memory_limit = "512 MiB"
END
    exec chroot --userspec ashlar:ashlar root ashlar server --config /etc/ashlar/node.toml
"#;

/// `$1` is a package, which has to replace the released 0.1.0. Prints its feature level.
const DEB_IS_LATER: &str = r#"
    dpkg --compare-versions "$(dpkg-deb --field "$1" Version)" gt 0.1.0 &&
        dpkg-deb --field "$1" Ashlar-Feature-Level
"#;

/// `$1` is a package, which has to replace the released 0.1.0; ends with what its binary says of its version.
const UNPACK: &str = r#"
    set -e
    version=$(rpm -qp --queryformat '%{VERSION}' "$1")
    if [ "$(rpm --eval "%{lua:print(rpm.vercmp('$version', '0.1.0'))}")" != 1 ]; then
        echo "$version does not sort after 0.1.0" >&2
        exit 1
    fi
    cd "$(dirname "$1")" && rpm2cpio "$1" | cpio --extract --make-directories --quiet
    test -f etc/ashlar/node.toml && test -f usr/lib/systemd/system/ashlar.service
    exec usr/bin/ashlar --version
"#;

pub(crate) async fn run(story: &Story) -> Result<()> {
    an_rpm_unpacks(story).await?;
    let copied = shell(COPY, story.dir().join("tried"), &[])?.status().await;
    match copied.as_ref().map(std::process::ExitStatus::code) {
        Ok(Some(0)) => {}
        Ok(Some(77)) | Err(_) => {
            skip(story.name(), "this machine cannot be copied for the time of a test, or is no Debian 12");
            return Ok(());
        }
        Ok(code) => anyhow::bail!("the copy of this machine ended with {code:?}"),
    }

    let package = pack("deb", &story.dir().join("first")).await?;
    let again = pack("deb", &story.dir().join("second")).await?;
    ensure!(std::fs::read(&package)? == std::fs::read(&again)?, "two runs made different packages");
    let sorted = Command::new("sh").args(["-c", DEB_IS_LATER, "sh"]).arg(&package).output().await?;
    ensure!(sorted.status.success(), "{} does not sort after 0.1.0: {sorted:?}", package.display());
    let depends = Command::new("dpkg-deb").arg("--field").arg(&package).arg("Depends").output().await?;
    let depends = String::from_utf8(depends.stdout)?;
    ensure!(depends.contains("libc6 (>= 2.34)"), "RHEL 9 has glibc 2.34, and the binary needs {depends}");
    let build: serde_json::Value = serde_json::from_slice(&cli::run(["version", "--json"]).await?.stdout)?;
    let level: u64 = String::from_utf8(sorted.stdout)?.trim().parse().context("no feature level")?;

    let (s3, rpc) = (Port::free()?, Port::free()?);
    let log = story.dir().join("node.log");
    let file = std::fs::File::create(&log)?;
    let args = [package.display().to_string(), s3.number().to_string(), rpc.number().to_string()];
    let mut node = shell(&format!("{COPY}{INSTALL}"), story.dir().join("machine"), &args)?
        .stdout(file.try_clone()?)
        .stderr(file)
        .spawn()?;
    let pid = node.id().context("a process that was just started has an id")?;
    // Reached through the node's own root: the socket is in its copy of the machine.
    let admin = PathBuf::from(format!("/proc/{pid}/root/var/lib/ashlar/admin.sock"));
    let init = until("the node to be up", UP_WITHIN, async || {
        if let Some(status) = node.try_wait()? {
            anyhow::bail!("it ended with {status}: {}", tail(&log));
        }
        Ok(match cli::admin(&admin, &["cluster", "init"]).await {
            Ok(init) => Probe::Done(init),
            Err(error) => Probe::NotYet(format!("{error:#}")),
        })
    })
    .await?;
    cli::admin(&admin, &["cluster", "bootstrap", "--groups", "1"]).await?;
    let new = cli::admin(&admin, &["upgrade", "status"]).await?;
    ensure!(new["feature_level"] == level, "bootstrap did not finalize: {new}");
    let raised = cli::admin(&admin, &["upgrade", "finalize"]).await?;
    ensure!(
        build["feature_level"] == level && raised["feature_level"] == level,
        "the package names feature level {level}, its binary {build}, its node {raised}"
    );

    let access = Access::new(&cli::text(&init, "access_key")?, &cli::text(&init, "secret_key")?);
    let client = access.patient(&format!("http://{}", s3.address()));
    let content = Content::new(story.random().next(), LEN);
    client::create_bucket(&client, BUCKET).await?;
    client::put_now(&client, BUCKET, KEY, content).await?;
    check_whole(&client, BUCKET, KEY, content).await
}

async fn an_rpm_unpacks(story: &Story) -> Result<()> {
    let look = Command::new("sh").args(["-c", "command -v rpmbuild rpm2cpio cpio"]).output().await?;
    if !look.status.success() {
        skip(story.name(), "rpmbuild, rpm2cpio or cpio is not there to make and unpack an RPM package");
        return Ok(());
    }
    let package = pack("rpm", &story.dir().join("rpm")).await?;
    let said = Command::new("sh").args(["-c", UNPACK, "sh"]).arg(&package).output().await?;
    let version = Command::new(binary::ashlar()?).arg("--version").output().await?;
    ensure!(
        said.status.success() && said.stdout == version.stdout,
        "the unpacked binary says {:?}: {}",
        String::from_utf8_lossy(&said.stdout),
        String::from_utf8_lossy(&said.stderr)
    );
    Ok(())
}

/// Runs in a mount namespace of its own, with a new directory as its first argument.
fn shell(script: &str, dir: PathBuf, args: &[String]) -> Result<Command> {
    std::fs::create_dir(&dir)?;
    let mut command = Command::new("unshare");
    command.args(["--mount", "--propagation", "private", "sh", "-c", script, "sh"]).arg(dir).args(args);
    command.stdin(Stdio::null()).kill_on_drop(true);
    Ok(command)
}

async fn pack(kind: &str, dir: &Path) -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/build");
    let mut command = Command::new(script);
    command.args(["--fast", "--only", kind, "--binary"]).arg(binary::ashlar()?).arg("--out").arg(dir);
    let output = command.output().await.context("cannot run packaging/build")?;
    ensure!(output.status.success(), "no package: {}", String::from_utf8_lossy(&output.stderr));
    Ok(PathBuf::from(String::from_utf8(output.stdout)?.trim()))
}
