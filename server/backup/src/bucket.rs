//! The requests that backups make to an object store, with time limits and readable errors.

use std::{error::Error as _, fmt, io::Write, sync::Arc, time::Duration};

use bytes::Bytes;
use callboard_types::Millis;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use object_store::{
    Error as StoreError, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode,
    path::Path,
};

use crate::{Error, Location};

/// The time limit of a small request, and of each chunk of a download.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// The time limit for joining the parts of an upload, for reading a range, and for a listing of folders with many pages.
const LONG_TIMEOUT: Duration = Duration::from_secs(600);
/// The slowest upload that does not time out, in bytes per second.
const BYTES_PER_SECOND_MIN: usize = 32 * 1024;
/// The maximum length of a server's error text in a message.
const ERROR_CHARS_MAX: usize = 700;
/// The age at which a directory's unfinished upload counts as abandoned.
const UNFINISHED_AGE_MAX: Duration = Duration::from_secs(3_600);

/// A backup's location in an object store or a directory. Cheap to clone.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    location: Location,
}

/// An entry of a listing.
#[derive(Clone, Debug)]
pub(crate) struct Object {
    /// The name without its folder.
    pub(crate) name: String,
    pub(crate) bytes: u64,
    /// When the object was stored, by the clock of the object store.
    pub(crate) stored_at: Millis,
}

impl From<ObjectMeta> for Object {
    fn from(meta: ObjectMeta) -> Self {
        Self {
            name: meta.location.filename().unwrap_or_default().to_owned(),
            bytes: meta.size,
            stored_at: Millis(meta.last_modified.timestamp_millis()),
        }
    }
}

impl Bucket {
    /// Prepares a client, without making a request.
    ///
    /// # Errors
    /// Fails if the URL is invalid, or if there are no credentials.
    pub fn open(url: &str) -> Result<Self, Error> {
        let location = Location::parse(url)?;
        Ok(Self { store: location.connect()?, location })
    }

    /// Creates the directory of a backup, if it is one. Only a starting node does so.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn create_directory(&self) -> Result<(), Error> {
        self.location.create()
    }

    /// Checks that a listing shows a new object. With a wrong endpoint, a bucket that has a backup can look empty.
    ///
    /// # Errors
    /// Fails if it does not, or if the bucket fails.
    #[async_recursion::async_recursion]
    pub async fn check_listing(&self) -> Result<(), Error> {
        self.create_directory()?;
        let name = format!("{:016x}", rand::random::<u64>());
        let path = format!("check/{name}");
        self.put(&path, Bytes::from_static(b"check\n")).await?;
        let is_listed = self.list("check").await?.iter().any(|object| object.name == name);
        // A missing permission to delete is reported when data expires.
        let _best_effort = self.delete(vec![path]).await;
        let text = format!(
            "{self} does not list its objects; check the endpoint and the options of the URL"
        );
        if is_listed { Ok(()) } else { Err(Error::Settings(text)) }
    }

    /// Runs a request that uploads `bytes` bytes.
    pub(crate) async fn request<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, Error> {
        let limit = RESPONSE_TIMEOUT + Duration::from_secs((bytes / BYTES_PER_SECOND_MIN) as u64);
        let value = self.within(limit, request).await?;
        if bytes > 0 {
            metrics::counter!(crate::metric_names::UPLOADS_TOTAL).increment(1);
            metrics::counter!(crate::metric_names::UPLOADED_BYTES_TOTAL).increment(bytes as u64);
        }
        Ok(value)
    }

    async fn within<T>(
        &self,
        limit: Duration,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, Error> {
        let late = |_| Error::Bucket(format!("{self} did not respond in {} s", limit.as_secs()));
        let response = tokio::time::timeout(limit, request).await.map_err(late)?;
        response.map_err(|error| self.describe(&error))
    }

    fn describe(&self, error: &StoreError) -> Error {
        let mut text = error.to_string();
        // The outermost error omits causes such as a refused connection or an untrusted certificate.
        let root = std::iter::successors(error.source(), |&error| error.source()).last();
        if let Some(cause) = root.map(ToString::to_string).filter(|it| !text.contains(it)) {
            text = format!("{text}: {cause}");
        }
        // After its message, an S3 error can repeat the request's headers, which include the session token.
        let text = text.split("</Message>").next().unwrap_or_default();
        let words = Vec::from_iter(text.split_whitespace().map(without_query));
        let text: String = words.join(" ").chars().take(ERROR_CHARS_MAX).collect();
        let summary = if text.contains("403 Forbidden") || text.contains("401 Unauthorized") {
            "refuses the credentials or the request"
        } else if text.contains("NoSuchBucket") || text.contains("ContainerNotFound") {
            "is in a bucket that does not exist"
        } else {
            "is not available"
        };
        Error::Bucket(format!("{self} {summary}: {text}"))
    }

    /// Writes an object unless it exists. Returns false if it does.
    pub(crate) async fn create(&self, path: &str, data: Bytes) -> Result<bool, Error> {
        self.location.prepare(path)?;
        self.request(data.len(), async {
            match self.store.put_opts(&path.into(), data.into(), PutMode::Create.into()).await {
                Err(StoreError::AlreadyExists { .. }) => Ok(false),
                result => result.map(|_| true),
            }
        })
        .await
    }

    pub(crate) async fn put(&self, path: &str, data: Bytes) -> Result<(), Error> {
        self.location.prepare(path)?;
        self.request(data.len(), self.store.put(&path.into(), data.into())).await.map(drop)
    }

    pub(crate) async fn put_in_parts(&self, path: &str) -> Result<Box<dyn MultipartUpload>, Error> {
        self.location.prepare(path)?;
        self.request(0, self.store.put_multipart(&path.into())).await
    }

    pub(crate) async fn complete(&self, upload: &mut dyn MultipartUpload) -> Result<(), Error> {
        self.within(LONG_TIMEOUT, upload.complete()).await.map(drop)
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Option<Bytes>, Error> {
        let mut data = Vec::new();
        Ok(self.download(path, &mut data).await?.then(|| data.into()))
    }

    /// Returns the first bytes of an object.
    pub(crate) async fn get_start(&self, path: &str, bytes: u64) -> Result<Bytes, Error> {
        self.within(LONG_TIMEOUT, self.store.get_range(&path.into(), 0..bytes)).await
    }

    /// Returns false if the object does not exist.
    pub(crate) async fn download(
        &self,
        path: &str,
        to: &mut (dyn Write + Send),
    ) -> Result<bool, Error> {
        let request = async { if_found(self.store.get(&path.into()).await) };
        let Some(response) = self.request(0, request).await? else { return Ok(false) };
        let mut chunks = response.into_stream();
        while let Some(chunk) = self.request(0, chunks.try_next()).await? {
            to.write_all(&chunk)?;
        }
        Ok(true)
    }

    pub(crate) async fn find(&self, path: &str) -> Result<Option<Object>, Error> {
        let request = async { if_found(self.store.head(&path.into()).await) };
        Ok(self.request(0, request).await?.map(Object::from))
    }

    /// Lists the objects of a folder, sorted by name.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<Object>, Error> {
        let mut listing = self.store.list(Some(&folder.into()));
        let mut objects = Vec::<Object>::new();
        while let Some(meta) = self.request(0, listing.try_next()).await? {
            objects.push(meta.into());
        }
        objects.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(objects)
    }

    /// Lists the names of the folders in a folder.
    pub(crate) async fn folders(&self, folder: &str) -> Result<Vec<String>, Error> {
        let listing =
            self.within(LONG_TIMEOUT, self.store.list_with_delimiter(Some(&folder.into()))).await?;
        Ok(listing.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    pub(crate) async fn delete(&self, paths: Vec<String>) -> Result<(), Error> {
        let paths = stream::iter(paths).map(|path| Ok(Path::from(path)));
        let mut results = self.store.delete_stream(paths.boxed()).map(if_found);
        while self.request(0, results.try_next()).await?.is_some() {}
        Ok(())
    }

    /// In a directory, deletes the temporary files of killed uploads, and then the folder if it is empty. Listings show
    /// neither.
    pub(crate) fn clean_up(&self, folder: &str) {
        let Location::Directory(root) = &self.location else { return };
        for entry in std::fs::read_dir(root.join(folder)).into_iter().flatten().flatten() {
            let changed = entry.metadata().and_then(|it| it.modified()).ok();
            let is_old = changed.and_then(|at| at.elapsed().ok()) > Some(UNFINISHED_AGE_MAX);
            let name = entry.file_name();
            let suffix = name.to_str().and_then(|name| name.rsplit_once('#'));
            if is_old && suffix.is_some_and(|(_, number)| number.parse::<u64>().is_ok()) {
                let _retried_later = std::fs::remove_file(entry.path());
            }
        }
        let _not_empty = std::fs::remove_dir(root.join(folder));
    }
}

/// Removes the query from a URL, because it can contain a signature.
fn without_query(word: &str) -> &str {
    word.split_once('?').filter(|(start, _)| start.contains("://")).map_or(word, |(start, _)| start)
}

fn if_found<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(StoreError::NotFound { .. }) => Ok(None),
        result => result.map(Some),
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.location.fmt(f)
    }
}

/// Leaves out the client, which holds credentials.
impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bucket({self})")
    }
}
