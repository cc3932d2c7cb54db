//! Draws the writes per second of all systems as an SVG chart: a panel for each size of value, a
//! group for each number of clients, and a bar for each system.

use super::results::{Row, thousands};
use super::systems::Kind;
use std::fmt::Write as _;

const LEFT: f64 = 60.0;
const BAR: f64 = 40.0;
const GAP: f64 = 24.0;
const HEIGHT: f64 = 220.0;
const LEGEND_ENTRY: f64 = 140.0;
const INK: &str = "#1f2f46";

/// A system has one colour, and stripes if it joins writes.
fn swatch(svg: &mut String, row: &Row, (x, y): (f64, f64), (width, height): (f64, f64)) {
    let colour = match row.kind {
        _ if row.old => "#56b4e9",
        Kind::Etcd | Kind::EtcdTxn => "#8c8c8c",
        Kind::Cometbft => "#e69f00",
        Kind::Quorate | Kind::Writer => "#0072b2",
        Kind::Proxy => "#009e73",
    };
    for fill in [colour].into_iter().chain(row.kind.joins().then_some("url(#joined)")) {
        let _ = writeln!(
            svg,
            r#"<rect x="{x:.1}" y="{y:.1}" width="{width}" height="{height:.1}" fill="{fill}"/>"#
        );
    }
}

/// A round distance between grid lines, so that at most five of them reach `most`.
fn grid_step(most: f64) -> f64 {
    let power = 10f64.powf((most / 5.0).log10().floor()).max(1.0);
    [1.0, 2.0, 5.0]
        .map(|digit| digit * power)
        .into_iter()
        .find(|step| 5.0 * step >= most)
        .unwrap_or(10.0 * power)
}

/// Draws the rows of one size, and returns the panel's right edge.
fn panel(svg: &mut String, top: f64, rows: &[Row]) -> f64 {
    let groups: Vec<&[Row]> = rows.chunk_by(|one, next| one.case == next.case).collect();
    let right = LEFT + BAR * rows.len() as f64 + GAP * groups.len() as f64;
    let most = rows.iter().map(|row| row.rates().2).fold(1.0, f64::max);
    let bottom = top + 36.0 + HEIGHT;
    let y = |rate: f64| bottom - HEIGHT * rate / most;
    let size = thousands(rows[0].case.size as f64);
    let _ = writeln!(
        svg,
        r#"<text x="8" y="{:.0}" font-weight="bold">Writes a second, with values of {size} bytes</text>"#,
        top + 12.0
    );
    for rate in (0..=5).map(|line| f64::from(line) * grid_step(most)).filter(|rate| *rate <= most) {
        let (y, label) = (y(rate), thousands(rate));
        let _ = writeln!(
            svg,
            r##"<path d="M{LEFT} {y:.1}H{right}" stroke="#dddddd"/><text x="{}" y="{y:.1}" dy="4" text-anchor="end">{label}</text>"##,
            LEFT - 6.0
        );
    }
    let mut x = LEFT + GAP / 2.0;
    for group in groups {
        let (clients, middle) = (group[0].case.clients, x + BAR * group.len() as f64 / 2.0);
        let label = format!("{} client{}", thousands(clients as f64), if clients == 1 { "" } else { "s" });
        let _ = writeln!(
            svg,
            r#"<text x="{middle}" y="{:.0}" text-anchor="middle">{label}</text>"#,
            bottom + 18.0
        );
        for row in group {
            let (median, least, most) = row.rates();
            swatch(svg, row, (x + 2.0, y(median)), (BAR - 4.0, bottom - y(median)));
            let (middle, low, high, label) = (x + BAR / 2.0, y(least), y(most), thousands(median));
            let _ = writeln!(
                svg,
                r#"<path d="M{middle} {low:.1}V{high:.1}" stroke="{INK}" stroke-width="2"/><text x="{middle}" y="{high:.1}" dy="-4" text-anchor="middle" font-size="10">{label}</text>"#
            );
            x += BAR;
        }
        x += GAP;
    }
    right
}

/// Draws `rows`, which must be in the order of the table.
pub(super) fn svg(rows: &[Row]) -> String {
    let (mut body, mut x) = (String::new(), 8.0);
    for row in rows.iter().take_while(|row| row.case == rows[0].case) {
        swatch(&mut body, row, (x, 8.0), (18.0, 14.0));
        let _ = writeln!(body, r#"<text x="{}" y="19">{}</text>"#, x + 23.0, row.name());
        x += LEGEND_ENTRY;
    }
    body += r#"<text x="8" y="42">Stripes: concurrent writes share a request. Bars are medians; lines reach from the slowest run to the fastest.</text>"#;
    let (mut width, mut top) = (f64::max(x, 700.0), 60.0);
    for rows in rows.chunk_by(|one, next| one.case.size == next.case.size) {
        width = width.max(panel(&mut body, top, rows) + 8.0);
        top += HEIGHT + 72.0;
    }
    format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width:.0} {top:.0}" font-family="sans-serif" font-size="12" fill="{INK}">
<pattern id="joined" width="7" height="7" patternUnits="userSpaceOnUse" patternTransform="rotate(45)"><rect width="2" height="7" fill="#ffffff" opacity="0.7"/></pattern>
<rect width="100%" height="100%" fill="#ffffff"/>
{body}</svg>
"##
    )
}
