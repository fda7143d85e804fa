//! [`Objects`] over any back end of `object_store`.

use std::{
    collections::BTreeMap,
    fmt, io,
    sync::{Arc, LazyLock, mpsc},
};

use bytes::Bytes;
use futures::TryStreamExt as _;
use object_store::{Error, ObjectStore, ObjectStoreExt as _, PutMode, path::Path};
use tokio::runtime::{Builder, Runtime};

use crate::Objects;

/// Requests run here, so that callers may block on any thread, also one of another runtime.
static RUNTIME: LazyLock<io::Result<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("object-store")
        .enable_all()
        .build()
});

/// The Linux error number for a bad sector.
const EIO: i32 = 5;

#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) back_end: Arc<dyn ObjectStore>,
    /// As the operator wrote it.
    pub(crate) address: String,
}

impl Store {
    /// The outer error is that of the runtime, and the inner one that of the storage.
    fn run<T, F>(
        &self,
        name: &str,
        request: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F,
    ) -> io::Result<Result<T, Error>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let runtime = RUNTIME
            .as_ref()
            .map_err(|error| io::Error::other(error.to_string()))?;
        let request = request(Arc::clone(&self.back_end), Path::from(name));

        let (sender, response) = mpsc::sync_channel(1);
        runtime.spawn(async move { drop(sender.send(request.await)) });
        response.recv().map_err(io::Error::other)
    }

    fn failed(&self, action: &str, name: &str) -> impl FnOnce(Error) -> io::Error {
        let what = format!("cannot {action} {name} in {self}");
        move |error| io::Error::other(format!("{what}: {error}"))
    }
}

impl fmt::Display for Store {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.address)
    }
}

impl Objects for Store {
    fn get(&self, name: &str) -> io::Result<Option<Bytes>> {
        let get = async |store: Arc<dyn ObjectStore>, path| store.get(&path).await?.bytes().await;
        match self.run(
            name,
            move |store, path| async move { get(store, path).await },
        )? {
            Ok(content) => Ok(Some(content)),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) if is_bad_sector(&error) => Ok(None),
            Err(error) => Err(self.failed("read", name)(error)),
        }
    }

    fn create(&self, name: &str, content: Bytes) -> io::Result<bool> {
        let created = self.run(name, |store, path| async move {
            let options = PutMode::Create.into();
            store.put_opts(&path, content.into(), options).await
        })?;
        match created {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(self.failed("write", name)(error)),
        }
    }

    fn replace(&self, name: &str, content: Bytes) -> io::Result<bool> {
        let written = self.run(name, |store, path| async move {
            store.put(&path, content.into()).await
        })?;
        let version = written.map_err(self.failed("write", name))?.version;
        // With versioning suspended, the one version of an object is `null`.
        Ok(version.is_some_and(|version| !version.is_empty() && version != "null"))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.run(name, |store, path| async move { store.delete(&path).await })?
            .map_err(self.failed("delete", name))
    }

    fn list(&self, folder: &str) -> io::Result<BTreeMap<String, u64>> {
        let listed = self.run(folder, |store, path| {
            let objects = store.list(Some(&path));
            objects
                .map_ok(|object| (object.location.to_string(), object.size))
                .try_collect()
        })?;
        listed.map_err(self.failed("list", folder))
    }
}

fn is_bad_sector(error: &Error) -> bool {
    let error: &dyn std::error::Error = error;
    std::iter::successors(Some(error), |error| error.source())
        .filter_map(|error| error.downcast_ref::<io::Error>())
        .any(|error| error.raw_os_error() == Some(EIO))
}
