//! Loads the cluster's token and the node's certificates from their files. Changed files take effect with the
//! next connection.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use weft_core::transport::link::proof::{ClusterTokens, TOKEN_BYTES_MIN};

use super::tls::TlsSides;
use crate::config::{ConfigProblem, SecurityFile, SecurityFiles};
use crate::peer::reload::{Watched, warn_if_open};

/// How many bytes of a token file are read at most.
const TOKEN_FILE_BYTES_MAX: u64 = 64 << 10;

/// The credentials for one connection.
#[derive(Default)]
pub(super) struct Secrets {
    pub tokens: Option<ClusterTokens>,
    pub tls: Option<TlsSides>,
}

/// Loads the files, and reloads them whenever they change.
///
/// # Errors
/// A file is missing or invalid.
pub(super) fn watch(files: SecurityFiles) -> Result<Watched<Secrets>, ConfigProblem> {
    let tls = files.tls.iter().flat_map(|tls| [&tls.ca, &tls.cert, &tls.key]);
    let all: Vec<SecurityFile> = files.token.iter().chain(tls).cloned().collect();
    let watched = Watched::open("token_file and [tls]", all, {
        let files = files.clone();
        move || read(&files)
    })?;
    files.token.iter().chain(files.tls.iter().map(|tls| &tls.key)).for_each(warn_if_open);
    Ok(watched)
}

fn read(files: &SecurityFiles) -> Result<Secrets, ConfigProblem> {
    Ok(Secrets {
        tokens: files.token.as_ref().map(read_tokens).transpose()?,
        tls: files.tls.as_ref().map(TlsSides::read).transpose()?,
    })
}

fn read_tokens(file: &SecurityFile) -> Result<ClusterTokens, ConfigProblem> {
    let content = read_whole(&file.path).map_err(|error| ConfigProblem::FileUnreadable {
        key: file.key.clone(),
        path: file.path.clone(),
        cause: error.to_string(),
    })?;
    ClusterTokens::read(&content).ok_or_else(|| ConfigProblem::FileUnfit {
        key: file.key.clone(),
        path: file.path.clone(),
        cause: match content.trim_ascii().len() {
            0 => "the file is empty".to_owned(),
            _ => format!("each token must be at least {TOKEN_BYTES_MIN} bytes long, but a line is shorter"),
        },
        fix: "create a token with \"openssl rand -hex 32\", and give all nodes the same file",
    })
}

fn read_whole(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    File::open(path)?.take(TOKEN_FILE_BYTES_MAX).read_to_end(&mut content)?;
    Ok(content)
}
