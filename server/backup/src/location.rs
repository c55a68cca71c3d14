//! Parses a backup's URL, and builds the client for it.

use std::{env, fmt, os::unix::fs::DirBuilderExt as _, path::PathBuf, sync::Arc, time::Duration};

use object_store::{
    BackoffConfig, ClientConfigKey, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey as S3Key},
    azure::{AzureConfigKey as AzureKey, MicrosoftAzureBuilder},
    gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as GoogleKey},
    local::LocalFileSystem,
    path::Path,
    prefix::PrefixStore,
};
use url::Url;

use crate::Error;

/// The option that allows requests to the machine's metadata service.
const INSTANCE_CREDENTIALS: &str = "instance_credentials";
/// The options of a URL. None is secret, so a URL can appear in logs and reports.
const OPTIONS: [&str; 5] =
    ["endpoint", "region", "account", "virtual_hosted_style_request", INSTANCE_CREDENTIALS];
/// The client's own time limit for a request. The limits of `Bucket` are shorter, and depend on the size.
const CLIENT_TIMEOUT: &str = "24h";
/// How often the client repeats a request by itself.
const RETRIES_MAX: usize = 4;

/// Where a backup is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A directory, by its absolute path.
    Directory(PathBuf),
    /// A prefix in a bucket.
    Remote(Url),
}

fn invalid(text: impl fmt::Display) -> Error {
    Error::Settings(text.to_string())
}

impl Location {
    /// Parses a URL, or the path of a directory.
    ///
    /// # Errors
    /// Fails if the scheme or an option is unknown. The error does not repeat the URL, which may then contain a secret.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        if text.starts_with("~/") {
            return Err(invalid("~ is not expanded in a backup's path; give the full path"));
        }
        if std::path::Path::new(text).is_file() {
            return Err(invalid(format!(
                "{text} is a file; give the backup's directory, or use `callboard restore FILE`"
            )));
        }
        let is_url = text.contains("://") || Url::parse(text).is_ok();
        if !is_url {
            return Ok(Self::Directory(std::path::absolute(text).map_err(invalid)?));
        }
        let forms = "use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or the path of a directory. For \
                     another S3 server, add ?endpoint=https://HOST";
        let malformed = || invalid(format!("the backup's URL is not valid; {forms}"));
        let url = Url::parse(text).map_err(|_| malformed())?;
        if url.scheme() == "file" {
            return url.to_file_path().map(Self::Directory).map_err(|()| malformed());
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(invalid(
                "the backup's URL must not contain credentials; give them in environment variables such as \
                 AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ));
        }
        let is_known = ["s3", "gs", "az"].contains(&url.scheme());
        if !is_known
            || !url.has_host()
            || url.port().is_some()
            || url.fragment().is_some()
            || url.path().contains("//")
        {
            return Err(malformed());
        }
        if let Some((name, _)) = url.query_pairs().find(|(name, _)| !OPTIONS.contains(&&**name)) {
            return Err(invalid(format!(
                "{name:?} is not an option of a backup's URL. The options are {}; give credentials in environment \
                 variables",
                OPTIONS.join(", ")
            )));
        }
        option(&url, "endpoint").map_or(Ok(()), |endpoint| check_endpoint(&endpoint))?;
        Ok(Self::Remote(url))
    }

    /// Creates a directory that only this user can read, unless it exists. A bucket must exist already.
    pub(crate) fn create(&self) -> Result<(), Error> {
        let Self::Directory(path) = self else { return Ok(()) };
        let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
        created.map_err(|error| Error::Bucket(format!("failed to create {self}: {error}")))
    }

    /// Prepares a directory for an object. Otherwise the library would make it readable for all users, and would replace
    /// the directory of a disk that is no longer mounted.
    pub(crate) fn prepare(&self, object: &str) -> Result<(), Error> {
        let Self::Directory(root) = self else { return Ok(()) };
        if !root.is_dir() {
            return Err(Error::Bucket(format!(
                "the directory {self} is missing; mount its disk, or create it"
            )));
        }
        object
            .split_once('/')
            .map_or(Ok(()), |(folder, _)| Self::Directory(root.join(folder)).create())
    }

    pub(crate) fn connect(&self) -> Result<Arc<dyn ObjectStore>, Error> {
        let url = match self {
            Self::Remote(url) => url,
            Self::Directory(path) => {
                let prefix = Path::from_absolute_path(resolve(path)).map_err(invalid)?;
                return Ok(Arc::new(PrefixStore::new(
                    LocalFileSystem::new().with_fsync(true),
                    prefix,
                )));
            }
        };
        #[expect(deprecated, reason = "the rest of the node uses ring too")]
        let _installed_before =
            tokio_rustls::rustls::crypto::ring::default_provider().install_default();
        let store = match url.scheme() {
            "s3" => s3(url),
            "gs" => google(url),
            _ => azure(url),
        }?;
        Ok(Arc::new(PrefixStore::new(store, Path::from_url_path(url.path()).map_err(invalid)?)))
    }

    /// Returns true if the location is inside a directory.
    #[must_use]
    pub fn is_inside(&self, directory: &std::path::Path) -> bool {
        let Self::Directory(path) = self else { return false };
        std::path::absolute(directory).is_ok_and(|it| resolve(path).starts_with(resolve(&it)))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(f),
            Self::Remote(url) => f.write_str(&url[..url::Position::AfterPath]),
        }
    }
}

/// Resolves `..` and symbolic links in the part of a path that exists.
fn resolve(path: &std::path::Path) -> PathBuf {
    match (path.canonicalize(), path.parent(), path.file_name()) {
        (Ok(resolved), ..) => resolved,
        (Err(_), Some(parent), Some(name)) => resolve(parent).join(name),
        _ => path.to_owned(),
    }
}

fn check_endpoint(endpoint: &str) -> Result<(), Error> {
    match Url::parse(endpoint) {
        Ok(url)
            if ["http", "https"].contains(&url.scheme())
                && url.password().is_none()
                && url.query().is_none() =>
        {
            Ok(())
        }
        _ => Err(invalid(
            "the backup's endpoint must have the form https://HOST or http://HOST:PORT; separate options with &",
        )),
    }
}

fn option(url: &Url, name: &str) -> Option<String> {
    url.query_pairs().find(|(other, _)| other == name).map(|(_, value)| value.into_owned())
}

/// Returns a client's settings: the environment variables with a prefix, and then the URL's options.
///
/// Each entry of `credentials` lists parts of the names of settings that together provide credentials. Without a complete
/// entry, the client would ask the machine's metadata service, and report a timeout in place of the missing setting.
fn settings<K: std::str::FromStr>(
    url: &Url,
    prefix: &str,
    credentials: &[&str],
    advice: &str,
) -> Result<Vec<(K, String)>, Error> {
    let mut named = Vec::new();
    for (name, value) in env::vars_os() {
        let name = name.to_string_lossy();
        // A Kubernetes Secret that was made with `echo` ends with a line break.
        let value = value.to_string_lossy().trim().to_owned();
        if name.starts_with(prefix) && !value.is_empty() {
            named.push((name.to_ascii_lowercase(), value));
        }
    }
    named.retain(|(name, _)| name.parse::<K>().is_ok());
    let is_set = |part| named.iter().any(|(name, _)| name.contains(part));
    if !credentials.iter().any(|parts| parts.split(' ').all(is_set))
        && option(url, INSTANCE_CREDENTIALS).as_deref() != Some("true")
    {
        return Err(invalid(format!(
            "the credentials for the backup are missing or incomplete. Set {advice}, or add the option {INSTANCE_CREDENTIALS}=true to the \
             URL to use the identity of this machine"
        )));
    }
    for (name, value) in url.query_pairs().filter(|(name, _)| name != INSTANCE_CREDENTIALS) {
        let name = match (&*name, url.scheme()) {
            ("account", "az") => "account_name",
            ("endpoint", "s3") => "aws_endpoint_url_s3",
            ("endpoint", "gs") => "base_url",
            (name, _) => name,
        };
        named.push((name.to_owned(), value.into_owned()));
    }
    let mut parsed = Vec::new();
    for (name, value) in named {
        if name.starts_with("aws_endpoint") {
            check_endpoint(&value)?;
        }
        // The client panics on a value that it cannot put into a header.
        if !name.contains("service_account_key") && value.contains(char::is_control) {
            return Err(invalid(format!("{} has a line break", name.to_ascii_uppercase())));
        }
        let unknown = |_| invalid(format!("a {}:// URL has no option {name}", url.scheme()));
        parsed.push((name.parse().map_err(unknown)?, value));
    }
    Ok(parsed)
}

/// Plain HTTP is used only if an endpoint asks for it, so it needs no second setting.
const CLIENT: [(ClientConfigKey, &str); 2] =
    [(ClientConfigKey::AllowHttp, "true"), (ClientConfigKey::Timeout, CLIENT_TIMEOUT)];

fn retries() -> RetryConfig {
    let backoff = BackoffConfig { max_backoff: Duration::from_secs(1), ..BackoffConfig::default() };
    RetryConfig { backoff, max_retries: RETRIES_MAX, ..RetryConfig::default() }
}

fn bucket_name(url: &Url) -> &str {
    url.host_str().unwrap_or_default()
}

fn s3(url: &Url) -> Result<Arc<dyn ObjectStore>, Error> {
    let credentials = [
        "access_key",
        "web_identity_token_file role_arn",
        "relative_uri",
        "full_uri authorization_token_file",
    ];
    let given = settings(url, "AWS_", &credentials, "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")?;
    let client = CLIENT.map(|(key, value)| (S3Key::Client(key), value.to_owned()));
    let mut builder = AmazonS3Builder::new().with_retry(retries());
    for (key, value) in client.into_iter().chain(given) {
        builder = builder.with_config(key, value);
    }
    Ok(Arc::new(builder.with_bucket_name(bucket_name(url)).build().map_err(invalid)?))
}

fn google(url: &Url) -> Result<Arc<dyn ObjectStore>, Error> {
    let credentials = ["service_account", "application_credentials", "token"];
    let given = settings(url, "GOOGLE_", &credentials, "GOOGLE_APPLICATION_CREDENTIALS")?;
    let client = CLIENT.map(|(key, value)| (GoogleKey::Client(key), value.to_owned()));
    let mut builder = GoogleCloudStorageBuilder::new().with_retry(retries());
    for (key, value) in client.into_iter().chain(given) {
        builder = builder.with_config(key, value);
    }
    Ok(Arc::new(builder.with_bucket_name(bucket_name(url)).build().map_err(invalid)?))
}

fn azure(url: &Url) -> Result<Arc<dyn ObjectStore>, Error> {
    let advice = "AZURE_STORAGE_ACCOUNT_NAME and AZURE_STORAGE_ACCOUNT_KEY";
    let credentials = [
        "account_key",
        "access_key",
        "sas_",
        "storage_token",
        "client_secret client_id tenant_id",
        "federated_token_file client_id tenant_id",
    ];
    let given = settings(url, "AZURE_", &credentials, advice)?;
    let client = CLIENT.map(|(key, value)| (AzureKey::Client(key), value.to_owned()));
    let mut builder = MicrosoftAzureBuilder::new().with_retry(retries());
    for (key, value) in client.into_iter().chain(given) {
        builder = builder.with_config(key, value);
    }
    Ok(Arc::new(builder.with_container_name(bucket_name(url)).build().map_err(invalid)?))
}
