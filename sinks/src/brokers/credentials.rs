//! The keys that sign requests to SQS. They come from a credentials file or from the environment, and from nowhere else.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use ini::Ini;

/// How soon a change of the file takes effect.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(1);
const FILE_BYTES_MAX: u64 = 1 << 20;

/// An access key. `Debug` is not derived, so that it cannot get into a log.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsKeys {
    pub id: String,
    pub secret: String,
    /// Temporary credentials have this too.
    pub session_token: Option<String>,
}

impl AwsKeys {
    /// Reads the profile `default` of an AWS credentials file. The error never quotes the file.
    fn read(path: &Path) -> Result<AwsKeys, String> {
        let mut text = String::new();
        let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
        read.map_err(|error| error.to_string())?;
        let file = Ini::load_from_str_noescape(text.trim_start_matches('\u{feff}'));
        let file = file.map_err(|_| "it does not have the format of an AWS credentials file")?;
        let value = |key: &str| file.get_from(Some("default"), key).filter(|value| !value.is_empty());
        let required =
            |key: &str| value(key).map(str::to_owned).ok_or(format!("its section [default] has no {key}"));
        Ok(AwsKeys {
            id: required("aws_access_key_id")?,
            secret: required("aws_secret_access_key")?,
            session_token: value("aws_session_token").map(str::to_owned),
        })
    }
}

/// The current keys. Clones share them.
#[derive(Clone)]
pub struct AwsCredentials {
    /// `None` if the keys never change.
    file: Option<PathBuf>,
    /// The keys, and when the file was last read.
    known: Arc<Mutex<(AwsKeys, Instant)>>,
}

impl AwsCredentials {
    pub fn fixed(keys: AwsKeys) -> AwsCredentials {
        AwsCredentials { file: None, known: Arc::new(Mutex::new((keys, Instant::now()))) }
    }

    /// Reads the file now, and again whenever it may have changed.
    ///
    /// # Errors
    /// Why the file cannot be used.
    pub fn from_file(path: &Path) -> Result<AwsCredentials, String> {
        Ok(AwsCredentials { file: Some(path.to_owned()), ..AwsCredentials::fixed(AwsKeys::read(path)?) })
    }

    pub(super) fn is_from_file(&self) -> bool {
        self.file.is_some()
    }

    /// The previous keys stay in use while the file is missing or half written.
    pub(super) fn current(&self) -> AwsKeys {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(path) = &self.file
            && known.1.elapsed() >= READ_AGAIN_AFTER
        {
            known.1 = Instant::now();
            if let Ok(keys) = AwsKeys::read(path) {
                known.0 = keys;
            }
        }
        known.0.clone()
    }
}
