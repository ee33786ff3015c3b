//! Implements `weft export`, which prints the running configuration with its secrets redacted.

use super::args::ExportArgs;
use super::client::AdminClient;
use super::out;
use crate::config::secrets::REDACTED;
use crate::error::Failure;

pub async fn run(args: &ExportArgs) -> Result<u8, Failure> {
    let client = AdminClient::new(&args.admin)?;
    let response = client.send_checked(client.get("/v1/config")).await?;
    let interrupted = |error| Failure::Failed(format!("the response was interrupted: {error}; try again"));
    let text = response.text().await.map_err(interrupted)?;
    out::raw(&text)?;
    if text.contains(REDACTED) {
        out::print_error(format!(
            "secrets were replaced by {REDACTED}; weft apply keeps their running values, but you must fill them in \
             before you start a node with this file"
        ));
    }
    Ok(0)
}
