//! `dashboard`: the address of a peer's dashboard.

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use sorcha_cli::{Console, Failure, Format, browser};
use sorcha_text::environment::read_variable;

use super::admin;
use super::options::GlobalOptions;

#[derive(Debug, Clone, Args)]
pub(super) struct DashboardArgs {
    /// Address of the peer's admin port, as HOST:PORT. Not needed with --peer [default: 127.0.0.1:7452]
    #[arg(long, value_name = "ADDR")]
    pub(super) admin: Option<String>,
    /// Open the page in a browser, which gets the token
    #[arg(long)]
    open: bool,
}

pub(super) async fn dashboard(
    options: &GlobalOptions,
    args: &DashboardArgs,
    console: &mut Console<'_>,
) -> Result<(), Failure> {
    let (_, address) = admin::select(options, args.admin.as_deref())?;
    // Checked before the address is printed.
    admin::get(options, &address, "/dashboard/").await?;
    let page = format!("http://{address}/dashboard/");
    match options.output {
        Format::Table => writeln!(console.out, "{page}")?,
        format => console.value(format, &serde_json::json!({ "page": page }))?,
    }
    if !args.open {
        return Ok(());
    }
    match admin::read_token(options, &address)? {
        Some(token) => browser::open(&write_login_page(&address, &token)?.to_string_lossy(), console),
        None => browser::open(&page, console),
    }
}

/// Writes a page that only this user can read, and that sends the browser to the dashboard with the token. On
/// the browser's command line, every user of the machine would see the token.
fn write_login_page(address: &str, token: &str) -> Result<PathBuf, Failure> {
    let password = utf8_percent_encode(token, NON_ALPHANUMERIC);
    let directory = read_variable("XDG_RUNTIME_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
    let mut file =
        tempfile::Builder::new().prefix("sorcha-dashboard-").suffix(".html").tempfile_in(directory)?;
    writeln!(
        file,
        "<meta http-equiv=\"refresh\" content=\"0; url=http://admin:{password}@{address}/dashboard/open\">"
    )?;
    // The browser reads it after this command has ended.
    Ok(file.keep().map_err(Failure::failed)?.1)
}
