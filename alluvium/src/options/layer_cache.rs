//! The option for the size of the layer cache on local disk.

use std::path::Path;

use alluvium_process::disk::free_bytes;
use alluvium_process::{CommandError, command_error, size};
use alluvium_storage::local_cache::Headroom;
use clap::Args;

/// Options of the processes that cache layers.
#[derive(Args)]
pub struct LayerCacheArguments {
    /// Maximum size of the layer cache. Default: half of the free space of its disk.
    #[arg(long, env = "ALLUVIUM_PAGESERVER_CACHE", value_parser = size::parse)]
    cache: Option<u64>,
}

impl LayerCacheArguments {
    /// Returns the size of a cache in `directory`, in bytes. A cache that follows its disk also gets a headroom. Fails if the size is
    /// not given and the free space is unknown.
    pub fn size(&self, directory: &Path) -> Result<(u64, Option<Headroom>), CommandError> {
        if let Some(bytes) = self.cache {
            return Ok((bytes, None));
        }
        let unknown = || command_error!("cannot determine the free space of {}: set --cache", directory.display());
        let headroom = Headroom::measure(directory, free_bytes).ok_or_else(unknown)?;
        Ok((headroom.cache_bytes(), Some(headroom)))
    }
}
