//! `quorate why`: prints the diagnosis of a stalled or degraded ledger.

use crate::context::Context;
use crate::diagnosis::causes::diagnose;
use crate::diagnosis::pair::REOPEN_ALL;
use crate::failure::Result;
use quorate_types::ErrorCode;

pub(crate) async fn run(context: &Context, links: bool) -> Result<u8> {
    let diagnosis = diagnose(context).await.map_err(|failure| match failure.code {
        ErrorCode::NoQuorum => failure.with_default_fix().fix(
            "as a last resort, if too many disks are lost, start a new ledger from the directories and backups \
             that are left (docs/operate/disaster.md): quorate reopen all SOURCE... --out new",
        ),
        _ => failure,
    })?;
    context.output.lines(&diagnosis.document, &diagnosis.lines);
    if links {
        super::status::show_links(context.output, &diagnosis.links);
    }
    if let Some(dir) = context.whole_network()
        && diagnosis.document.to_string().contains(REOPEN_ALL)
    {
        let is_here = std::env::current_dir().is_ok_and(|here| here == dir);
        let dir = if is_here { ".".to_owned() } else { crate::reopen::files::typed(&dir) };
        context.output.note(format!("to reopen this testnet in place: quorate testnet reopen {dir}"));
    }
    Ok(diagnosis.exit)
}
