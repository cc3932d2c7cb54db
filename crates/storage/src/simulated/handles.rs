//! Handles for the files that are open on a simulated disk.

use super::SimulatedDisk;
use crate::disk::{Access, Disk, OpenFile, SharedDisk};
use std::io;
use std::sync::Arc;

struct Handle {
    disk: SimulatedDisk,
    id: u64,
}

impl SharedDisk for SimulatedDisk {
    fn open_file(&self, name: &str, access: Access) -> io::Result<Arc<dyn OpenFile>> {
        if access == Access::Create {
            self.clone().create(name, 0)?;
        }
        let mut files = self.files();
        let id = files.id_of(name)?;
        files.open.push(id);
        Ok(Arc::new(Handle { disk: self.clone(), id }))
    }

    fn by_name(&self) -> Box<dyn Disk> {
        Box::new(self.clone())
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        let open = &mut self.disk.files().open;
        if let Some(at) = open.iter().position(|id| *id == self.id) {
            open.swap_remove(at);
        }
    }
}

impl OpenFile for Handle {
    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.files().content_of(self.id).current.len() as u64)
    }

    fn read(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        self.disk.files().read(self.id, offset, length)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.disk.files().write(self.id, offset, bytes)
    }

    fn sync(&self) -> io::Result<()> {
        self.disk.files().sync(self.id)
    }
}
