//! A file system whose power can be cut.
//!
//! ```text
//! drive/         the file system under test
//!   loop         its device; a flush of it is an fsync of `device.img`
//!     outer/device.img   what the device was asked to write is in this file's page cache: the device's cache
//!       outer/           ext4, which keeps what was flushed when it is shut down
//!         loop
//!           outer.img
//! ```
//! The nesting is there because a shutdown of the file system under test alone would keep every write that reached the
//! device: with direct I/O that is every write, flushed or not.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};
use tempfile::TempDir;

/// The file system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileSystem {
    Ext4,
    Xfs,
}

/// What is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    /// What the kernel had not sent to the device. The device keeps what it got, flushed or not, so that less
    /// than a batch may be there.
    Kernel,
    /// That, and what the device had not been told to flush.
    Device,
}

/// `EXT4_IOC_SHUTDOWN` and `XFS_IOC_GOINGDOWN`, one number, with the flag that leaves the journal unwritten, one value too: from
/// this moment no write reaches the device (linux/fs/ext4/ext4.h, linux/fs/xfs/libxfs/xfs_fs.h). The scripts print a
/// byte when they are ready, and cut when they get a line.
const INTERPRETERS: [(&str, &str, &str); 2] = [
    (
        "perl",
        "-e",
        "open(F, '<', $ARGV[0]) or die $!; my $f = pack('L', 2); syswrite(STDOUT, '.'); <STDIN>; ioctl(F, 0x8004587d, $f) or die $!",
    ),
    (
        "python3",
        "-c",
        "import fcntl,os,struct,sys; f = os.open(sys.argv[1], os.O_RDONLY); os.write(1, b'.'); os.read(0, 1); \
         fcntl.ioctl(f, 0x8004587d, struct.pack('I', 2))",
    ),
];

/// A little over the least that XFS can be made of.
const DEVICE_LEN: u64 = 320 << 20;
const OUTER_LEN: u64 = 448 << 20;
/// A loop device lets go of its file a moment after its unmount. Each attempt runs a program, so this is a second
/// at least.
const UNMOUNT_ATTEMPTS: usize = 1000;

/// Unmounted and removed when dropped.
#[derive(Debug)]
pub(crate) struct Volume {
    dir: TempDir,
    interpreter: &'static (&'static str, &'static str, &'static str),
}

impl FileSystem {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
        }
    }

    fn make_on(self, device: &Path) -> io::Result<()> {
        run(&format!("mkfs.{}", self.name()), &["-q".as_ref(), device.as_ref()])
    }
}

impl Volume {
    /// An error is a reason to skip: this machine cannot do it.
    pub(crate) fn make(file_system: FileSystem) -> io::Result<Self> {
        if Command::new("id").arg("-u").output()?.stdout.trim_ascii() != b"0" {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "not root"));
        }
        let works = |(program, ..): &&(&str, &str, &str)| {
            Command::new(program).arg("--version").output().is_ok_and(|output| output.status.success())
        };
        let interpreter = INTERPRETERS
            .iter()
            .find(works)
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "neither perl nor python3"))?;
        let volume = Self { dir: tempfile::Builder::new().prefix("ashlar-power-").tempdir()?, interpreter };
        fs::create_dir(volume.outer())?;
        fs::create_dir(volume.path())?;
        File::create(volume.outer_image())?.set_len(OUTER_LEN)?;
        run("mkfs.ext4", &["-q".as_ref(), volume.outer_image().as_ref()])?;
        attach(&volume.outer_image(), &volume.outer())?;
        File::create(volume.device_image())?.set_len(DEVICE_LEN)?;
        file_system.make_on(&volume.device_image())?;
        write_in_full(&volume.device_image())?;
        attach(&volume.device_image(), &volume.path())?;
        Ok(volume)
    }

    /// Where the file system under test is.
    pub(crate) fn path(&self) -> PathBuf {
        self.dir.path().join("drive")
    }

    fn outer(&self) -> PathBuf {
        self.dir.path().join("outer")
    }

    fn outer_image(&self) -> PathBuf {
        self.dir.path().join("outer.img")
    }

    fn device_image(&self) -> PathBuf {
        self.outer().join("device.img")
    }

    /// From now on nothing becomes durable.
    pub(crate) fn cut(&self, cut: Cut) -> io::Result<()> {
        self.cut_after(cut, || ())
    }

    /// The same, and calls `last` at the last moment with power.
    pub(crate) fn cut_after(&self, cut: Cut, last: impl FnOnce()) -> io::Result<()> {
        match cut {
            Cut::Kernel => self.shut_down(&self.path(), last),
            Cut::Device => {
                self.shut_down(&self.outer(), last)?;
                // So that nothing waits for the dead device; XFS may have found out and done so itself.
                let _ = self.shut_down(&self.path(), || ());
                Ok(())
            }
        }
    }

    fn shut_down(&self, mount: &Path, last: impl FnOnce()) -> io::Result<()> {
        let (program, flag, script) = self.interpreter;
        let mut command = Command::new(program);
        command.args([flag, script]).arg(mount);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let (Some(mut input), Some(mut output)) = (child.stdin.take(), child.stdout.take())
            && output.read(&mut [0])? == 1
        {
            last();
            input.write_all(b"\n")?;
        }
        succeeded(program, &child.wait_with_output()?)
    }

    /// The power is back: caches are empty, and the kernel replays its journals. Nothing may be open in the volume.
    pub(crate) fn restore(&self) -> io::Result<()> {
        unmount(&self.path())?;
        unmount(&self.outer())?;
        attach(&self.outer_image(), &self.outer())?;
        attach(&self.device_image(), &self.path())
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        // Lazily, so that a store that a panic left open does not keep the mounts in the tree.
        for mount in [self.path(), self.outer()] {
            let _ = Command::new("umount").arg("-l").arg(&mount).output();
        }
    }
}

/// Rewrites every block of the device after `mkfs`, which leaves its journal as unwritten extents of the
/// file. An fsync during an ext4 shutdown can report success for a write into such an extent and lose it: the
/// device would lie about its flushes.
fn write_in_full(image: &Path) -> io::Result<()> {
    let device = File::options().read(true).write(true).open(image)?;
    let mut bytes = vec![0; 1 << 20];
    for offset in (0..DEVICE_LEN).step_by(bytes.len()) {
        device.read_exact_at(&mut bytes, offset)?;
        device.write_all_at(&bytes, offset)?;
    }
    device.sync_all()
}

fn attach(image: &Path, mount: &Path) -> io::Result<()> {
    run("mount", &["-o".as_ref(), "loop".as_ref(), image.as_ref(), mount.as_ref()])
}

fn unmount(mount: &Path) -> io::Result<()> {
    let mut attempts = 1..=UNMOUNT_ATTEMPTS;
    loop {
        match run("umount", &[mount.as_ref()]) {
            Err(_) if attempts.next().is_some() => {}
            outcome => return outcome,
        }
    }
}

fn run(program: &str, args: &[&OsStr]) -> io::Result<()> {
    let output = Command::new(program)
        .args(args)
        .output()
        .map_err(|error| io::Error::new(error.kind(), format!("cannot run {program}: {error}")))?;
    succeeded(program, &output)
}

fn succeeded(program: &str, output: &Output) -> io::Result<()> {
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(io::Error::other(format!("{program} failed ({}): {}", output.status, said.trim())))
}
