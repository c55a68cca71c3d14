//! Nodes' disks: small enough to be filled, and some of them can lose their power.
//!
//! Such a disk is an ext4 file system in a file, mounted through a loop device. Shutting it down without flushing its log
//! loses everything that was not synced, as a loss of power does; SIGKILL alone never does, because the kernel keeps what a
//! dead process wrote. All other disks are in memory. Mounts go with this process's mount namespace.

use std::{
    fs::{self, File},
    io::Write,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use super::Error;

/// Size of a disk in MiB. What is not written takes no room.
const SIZE_MIB: u64 = 256;

/// `EXT4_IOC_SHUTDOWN` = `_IOR('X', 125, __u32)`.
const EXT4_IOC_SHUTDOWN: libc::c_ulong = 0x8004_587D;

/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: the journal is not written before the end.
const NO_LOG_FLUSH: u32 = 2;

/// Attempts to unmount: the kernel may need a moment to let go of a killed process' files.
const UNMOUNT_ATTEMPTS: u32 = 50;

/// A mounted disk.
#[derive(Debug)]
pub struct Disk {
    mount_point: PathBuf,
    /// Where its bytes are, if it can lose its power.
    image: Option<PathBuf>,
}

impl Disk {
    /// A new disk, mounted at a folder. To lose its power it needs root, `mkfs.ext4` and loop devices.
    ///
    /// # Errors
    /// What keeps it from being made or mounted.
    pub fn create(mount_point: &Path, can_lose_power: bool) -> Result<Self, Error> {
        fs::create_dir_all(mount_point).map_err(Error::io("making a mount point"))?;
        let image = can_lose_power.then(|| mount_point.with_extension("img"));
        if let Some(image) = &image {
            let file = File::create(image).map_err(Error::io("making a disk image"))?;
            file.set_len(SIZE_MIB << 20).map_err(Error::io("making a disk image"))?;
            run(Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0"]).arg(image))?;
        }
        let disk = Self { mount_point: mount_point.into(), image };
        disk.mount()?;
        Ok(disk)
    }

    /// A disk in memory that may grow to half of it.
    ///
    /// # Errors
    /// What keeps it from being mounted.
    pub fn roomy(mount_point: &Path) -> Result<Self, Error> {
        fs::create_dir_all(mount_point).map_err(Error::io("making a mount point"))?;
        run(Command::new("mount").args(["-t", "tmpfs", "none"]).arg(mount_point))?;
        Ok(Self { mount_point: mount_point.into(), image: None })
    }

    /// Finds out whether a disk here can lose its power, with a small one.
    ///
    /// # Errors
    /// Why it cannot.
    pub async fn try_power(folder: &Path) -> Result<(), Error> {
        let disk = Self::create(&folder.join("disk"), true)?;
        let keep = |name: &str, synced: bool| {
            let mut file = File::create(disk.path().join(name))?;
            file.write_all(b"kept")?;
            if synced {
                file.sync_all().and_then(|()| File::open(disk.path())?.sync_all())
            } else {
                Ok(())
            }
        };
        keep("synced", true)
            .and_then(|()| keep("unsynced", false))
            .map_err(Error::io("writing to a disk"))?;
        disk.cut_power()?;
        disk.power_on().await?;
        let kept = |name: &str| fs::read(disk.path().join(name)).is_ok_and(|data| data == b"kept");
        let as_it_should = kept("synced") && !kept("unsynced");
        disk.unmount().await?;
        if as_it_should {
            Ok(())
        } else {
            Err(Error::failed("a cut keeps other things than what was synced"))
        }
    }

    fn mount(&self) -> Result<(), Error> {
        let mut mount = Command::new("mount");
        match &self.image {
            Some(image) => mount.args(["-o", "loop"]).arg(image),
            None => mount.args(["-t", "tmpfs", "-o", &format!("size={SIZE_MIB}m"), "none"]),
        };
        run(mount.arg(&self.mount_point))
    }

    /// Where it is mounted.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    /// Cuts the power: what is not synced is gone, and everything fails until [`Disk::power_on`].
    ///
    /// # Errors
    /// If the disk cannot lose its power.
    pub fn cut_power(&self) -> Result<(), Error> {
        let root = File::open(&self.mount_point).map_err(Error::io("opening a disk"))?;
        let flags = NO_LOG_FLUSH;
        #[expect(unsafe_code, reason = "the standard library has no call for this ioctl")]
        // SAFETY: the descriptor is open, and the kernel reads one u32 through the pointer before the call returns.
        let result =
            unsafe { libc::ioctl(root.as_raw_fd(), EXT4_IOC_SHUTDOWN as _, &raw const flags) };
        if result == 0 {
            return Ok(());
        }
        Err(Error::io("cutting the power")(std::io::Error::last_os_error()))
    }

    /// Brings the disk back as it is after a loss of power. Nobody may have files open on it.
    ///
    /// # Errors
    /// If somebody has.
    pub async fn power_on(&self) -> Result<(), Error> {
        self.unmount().await?;
        self.mount()
    }

    /// Takes the disk away.
    ///
    /// # Errors
    /// If somebody has files open on it.
    pub async fn unmount(&self) -> Result<(), Error> {
        let mut tries = 0;
        while let Err(error) = run(Command::new("umount").arg(&self.mount_point)) {
            tries += 1;
            if tries == UNMOUNT_ATTEMPTS {
                return Err(error);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Ok(())
    }

    /// Fills it to the last byte.
    ///
    /// # Errors
    /// If the filling cannot be begun.
    pub fn fill(&self) -> Result<(), Error> {
        let mut file = File::create(self.filling()).map_err(Error::io("filling a disk"))?;
        let block = [0; 65_536];
        let mut size = block.len();
        // Smaller and smaller pieces, until not even a byte fits.
        while size > 0 {
            if file.write_all(&block[..size]).is_err() {
                size /= 2;
            }
        }
        Ok(())
    }

    /// Makes room again.
    ///
    /// # Errors
    /// If the filling cannot be removed.
    pub fn empty(&self) -> Result<(), Error> {
        match fs::remove_file(self.filling()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Error::io("making room on a disk")(error))
            }
            _ => Ok(()),
        }
    }

    fn filling(&self) -> PathBuf {
        self.mount_point.join("filling")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A folder with a mount point in it cannot be removed. The disk may have been taken away before.
        let _ = run(Command::new("umount").arg("--lazy").arg(&self.mount_point));
    }
}

fn run(command: &mut Command) -> Result<(), Error> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(Error::io(format!("running {program}")))?;
    if output.status.success() {
        return Ok(());
    }
    let words = String::from_utf8_lossy(&output.stderr);
    Err(Error::failed(format!("{program} failed: {}", words.trim())))
}
