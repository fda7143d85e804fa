//! Where a backup is: a directory, or `s3://BUCKET/PREFIX`.

use std::{
    env, fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use url::Url;

use crate::{
    Objects, bucket,
    store::{DELETION_HINT, Store},
};

/// The address of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// A local directory.
    Directory(PathBuf),
    /// A prefix in an S3 bucket, with its options.
    Bucket(Url),
}

/// Where the entries are that a path to an archive means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveAddress {
    /// A directory of tiles, if it exists.
    Tiles(PathBuf),
    /// A backup in segments.
    Segments(Address),
}

impl ArchiveAddress {
    /// Reads the path of an archive, the address of a backup, or `BACKUP/archive`: releases up to
    /// 0.3.0 kept an archive there.
    ///
    /// # Errors
    /// For a URL that is not one of S3, or a directory that cannot be searched.
    pub fn parse(text: &Path) -> io::Result<Self> {
        let path = match Address::parse(text)? {
            Address::Directory(path) => path,
            bucket @ Address::Bucket(_) => return Ok(Self::Segments(bucket)),
        };
        let has = |directory: &Path, name| {
            directory.join(name).try_exists().map_err(|error| {
                io::Error::new(
                    error.kind(),
                    format!("cannot read {}: {error}", directory.display()),
                )
            })
        };

        if has(&path, "signatures")? && is_in_tiles(&path) {
            return Ok(Self::Tiles(path.join("archive")));
        }
        if has(&path, "manifests")? {
            return Ok(Self::Segments(Address::Directory(path)));
        }

        if path.ends_with("archive") && !has(&path, "checkpoint")? {
            let backup = Path::new(".").join(&path).with_file_name("");
            if has(&backup, "manifests")? {
                return Ok(Self::Segments(Address::Directory(backup)));
            }
        }
        Ok(Self::Tiles(path))
    }
}

/// Returns whether a directory holds a backup in tiles that no run has converted. An interrupted
/// conversion may leave the folder of the manifests, without one.
pub fn is_in_tiles(directory: &Path) -> bool {
    let is_manifest = |file: io::Result<std::fs::DirEntry>| {
        file.map_or(true, |it| {
            it.file_name()
                .as_encoded_bytes()
                .iter()
                .all(u8::is_ascii_digit)
        })
    };

    // What cannot be listed may be a manifest, and reading it reports the error.
    let has_manifest = match directory.join("manifests").read_dir() {
        Ok(mut files) => files.any(is_manifest),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    };
    ["signatures", "archive"]
        .iter()
        .any(|name| directory.join(name).exists())
        && !has_manifest
}

fn invalid(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, message)
}

impl Address {
    /// Reads an argument or a setting. What has no `://` is a directory.
    ///
    /// # Errors
    /// For a URL that is not one of S3.
    pub fn parse(text: &Path) -> io::Result<Self> {
        let Some(url) = text.to_str().filter(|text| text.contains("://")) else {
            return Ok(Self::Directory(text.to_owned()));
        };

        match Url::parse(url) {
            Ok(url) if !url.username().is_empty() || url.password().is_some() => Err(invalid(
                "give a bucket's credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, not \
                 in its address"
                    .to_owned(),
            )),
            Ok(url) if url.scheme() == "s3" && url.has_host() => Ok(Self::Bucket(url)),
            _ => Err(invalid(format!(
                "{url} is neither a directory nor s3://BUCKET/PREFIX"
            ))),
        }
    }

    /// Returns a number for the storage location, however the address spells it. It is never 0.
    ///
    /// # Errors
    /// If the directory does not exist.
    pub fn digest(&self) -> io::Result<u64> {
        let location = match self {
            Self::Directory(path) => path.canonicalize()?.into_os_string(),
            Self::Bucket(url) => {
                let endpoint = url.query_pairs().find(|(name, _)| name == "endpoint");
                let endpoint = endpoint.map(|(_, value)| value).unwrap_or_default();
                let (bucket, prefix) = (url.authority(), url.path().trim_matches('/'));
                format!("{} {bucket}/{prefix}", endpoint.trim_end_matches('/')).into()
            }
        };

        let mut digest = [0; 8];
        let mut hasher = blake3::Hasher::new();
        hasher
            .update(location.as_encoded_bytes())
            .finalize_xof()
            .fill(&mut digest);
        Ok(u64::from_be_bytes(digest).max(1))
    }

    /// Returns the directory, unless it is a bucket.
    pub fn directory(&self) -> Option<&Path> {
        match self {
            Self::Directory(path) => Some(path),
            Self::Bucket(_) => None,
        }
    }

    /// Returns the directory if it holds a backup of release 0.3.0 or earlier, which consists of
    /// tiles and not of segments.
    pub fn tile_directory(&self) -> Option<&Path> {
        self.directory().filter(|it| is_in_tiles(it))
    }

    /// Opens the storage. A directory must exist. Nothing is sent to a bucket yet.
    ///
    /// # Errors
    /// When the directory cannot be used, or an option or the credentials are wrong.
    pub fn open(&self) -> io::Result<Arc<dyn Objects>> {
        let store = match self {
            Self::Directory(path) if !path.is_dir() => {
                return Err(invalid(format!(
                    "{self} is not a directory: name the one that `proofline cluster backup` wrote"
                )));
            }
            Self::Directory(path) => Store::in_directory(path)?,
            Self::Bucket(url) => {
                Store::in_bucket(url, bucket::builder(url, &|name| env::var(name).ok())?)?
            }
        };
        Ok(Arc::new(store))
    }

    /// Returns what to append to a message about missing objects.
    pub fn deletion_hint(&self) -> &'static str {
        match self {
            Self::Directory(_) => "",
            Self::Bucket(_) => DELETION_HINT,
        }
    }

    /// Returns the message for an address without a manifest.
    pub fn not_a_backup(&self) -> String {
        format!(
            "{self} is not a backup, or `proofline cluster backup` never finished there{}",
            self.deletion_hint()
        )
    }
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => path.display().fmt(out),
            Self::Bucket(url) => url.fmt(out),
        }
    }
}

#[cfg(test)]
mod tests {
    use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};

    use super::*;

    const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "s")];

    /// Builds no client, so nothing is sent.
    fn configured(address: &str, variables: &[(&str, &str)]) -> Result<AmazonS3Builder, String> {
        let variable = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        match Address::parse(Path::new(address)).map_err(|error| error.to_string())? {
            Address::Bucket(url) => {
                bucket::builder(&url, &variable).map_err(|error| error.to_string())
            }
            Address::Directory(_) => Err("a directory".to_owned()),
        }
    }

    #[test]
    fn bad_address_is_refused_with_its_reason() {
        for (address, variables, reason) in [
            ("backups/s3", &KEYS[..], "a directory"),
            ("gs://bucket/x", &KEYS, "neither a directory nor s3://"),
            ("s3://id:secret@bucket", &KEYS, "not in its address"),
            ("s3://bucket?regoin=x", &KEYS, "unknown option regoin"),
            ("s3://bucket", &[], "no credentials"),
            (
                "s3://bucket?region=eu-west-1",
                &[("AWS_PROFILE", "backup")],
                "AWS_PROFILE is set",
            ),
            ("s3://bucket", &KEYS[..1], "no credentials"),
            ("s3://bucket?endpoint=http://s3.test", &KEYS, "https://"),
        ] {
            let error = configured(address, variables).err().unwrap();
            assert!(error.contains(reason), "{address}: {error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn profile_does_not_stop_platform_credentials() {
        let variables = [("AWS_PROFILE", "backup")];
        let builder = configured("s3://bucket?credentials=platform", &variables);
        assert_eq!(builder.err(), None);
    }

    #[test]
    fn address_wins_over_the_environment() {
        let variables = [KEYS[0], KEYS[1], ("AWS_ENDPOINT_URL", "https://one.test")];
        let endpoint = |address| {
            let builder = configured(address, &variables).unwrap();
            builder.get_config_value(&AmazonS3ConfigKey::Endpoint)
        };

        assert_eq!(endpoint("s3://bucket/x").unwrap(), "https://one.test");
        assert_eq!(
            endpoint("s3://bucket/x?endpoint=http://127.0.0.1:9").unwrap(),
            "http://127.0.0.1:9"
        );
    }
}
