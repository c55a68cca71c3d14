//! Small disks for the nodes, which simulate a full disk and, optionally, a power cut.
//!
//! A disk that supports power cuts is an ext4 image on a loop device. Shutting it down without flushing its journal
//! loses all unsynced data, as a power cut does. SIGKILL alone does not, because the kernel keeps a dead process's
//! writes. All other disks are in memory. The mounts disappear with this process's mount namespace.

use std::{
    fs::{self, File},
    io::Write,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use super::Error;

/// The size of a disk in MiB. Unwritten blocks use no space.
const SIZE_MIB: u64 = 256;

/// `EXT4_IOC_SHUTDOWN` = `_IOR('X', 125, __u32)`.
const EXT4_IOC_SHUTDOWN: libc::c_ulong = 0x8004_587D;

/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: shut down without flushing the journal.
const NO_LOG_FLUSH: u32 = 2;

/// The number of unmount attempts. The kernel may need a moment to close a killed process's files.
const UNMOUNT_ATTEMPTS: u32 = 50;

/// A mounted disk.
#[derive(Debug)]
pub struct Disk {
    mount_point: PathBuf,
    /// The image file, if the disk supports power cuts.
    image: Option<PathBuf>,
}

impl Disk {
    /// Creates a disk and mounts it. `can_lose_power` requires root, `mkfs.ext4` and loop devices.
    ///
    /// # Errors
    /// Fails if the disk cannot be created or mounted.
    pub fn create(mount_point: &Path, can_lose_power: bool) -> Result<Self, Error> {
        fs::create_dir_all(mount_point).map_err(Error::io("creating a mount point"))?;
        let image = can_lose_power.then(|| mount_point.with_extension("img"));
        if let Some(image) = &image {
            let file = File::create(image).map_err(Error::io("creating a disk image"))?;
            file.set_len(SIZE_MIB << 20).map_err(Error::io("creating a disk image"))?;
            run(Command::new("mkfs.ext4").args(["-q", "-F", "-m", "0"]).arg(image))?;
        }
        let disk = Self { mount_point: mount_point.into(), image };
        disk.mount()?;
        Ok(disk)
    }

    /// Creates an in-memory disk that can grow to half of the machine's memory.
    ///
    /// # Errors
    /// Fails if the disk cannot be mounted.
    pub fn large_tmpfs(mount_point: &Path) -> Result<Self, Error> {
        fs::create_dir_all(mount_point).map_err(Error::io("creating a mount point"))?;
        run(Command::new("mount").args(["-t", "tmpfs", "none"]).arg(mount_point))?;
        Ok(Self { mount_point: mount_point.into(), image: None })
    }

    /// Checks that power cuts can be simulated on this machine, using a small test disk.
    ///
    /// # Errors
    /// Returns the reason if they cannot.
    pub async fn probe_power_cuts(folder: &Path) -> Result<(), Error> {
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
            Err(Error::failed("a power cut did not keep exactly the synced data"))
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

    /// Returns the mount point.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.mount_point
    }

    /// Simulates a power cut. Unsynced data is lost, and all I/O fails until [`Disk::power_on`].
    ///
    /// # Errors
    /// Fails if the disk does not support power cuts.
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

    /// Remounts the disk after a power cut.
    ///
    /// # Errors
    /// Fails if a process has files open on the disk.
    pub async fn power_on(&self) -> Result<(), Error> {
        self.unmount().await?;
        self.mount()?;
        // The power cut may have undone the removal of the filler file, which is not synced.
        self.empty()
    }

    /// Unmounts the disk.
    ///
    /// # Errors
    /// Fails if a process has files open on the disk.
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

    /// Fills the disk completely with a filler file.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn fill(&self) -> Result<(), Error> {
        let mut file = File::create(self.filler_path()).map_err(Error::io("filling a disk"))?;
        let block = [0; 65_536];
        let mut size = block.len();
        // Halve the write size after each failure, until not even one byte fits.
        while size > 0 {
            if file.write_all(&block[..size]).is_err() {
                size /= 2;
            }
        }
        Ok(())
    }

    /// Frees the space that [`Disk::fill`] used.
    ///
    /// # Errors
    /// Fails if the filler file cannot be removed.
    pub fn empty(&self) -> Result<(), Error> {
        match fs::remove_file(self.filler_path()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Error::io("freeing disk space")(error))
            }
            _ => Ok(()),
        }
    }

    fn filler_path(&self) -> PathBuf {
        self.mount_point.join("filling")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A directory that contains a mount point cannot be removed. Ignore errors, because the disk may already be
        // unmounted.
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
