//! Draws the benchmark results as an SVG bar chart, in which each bar shows a result relative to its target.

use super::figures::{Figure, Target, number};

const TEXT_WIDTH: f64 = 520.0;
const BARS_WIDTH: f64 = 420.0;
const LINE_HEIGHT: f64 = 24.0;
/// The right end of the axis, as a multiple of the target.
const RATIO_MAX: f64 = 3.0;

/// How well a value does: 1 is the target, more is better.
fn against(target: Target, value: f64) -> f64 {
    match target {
        Target::AtLeast(least) => value / least,
        Target::AtMost(most) => most / value.max(f64::MIN_POSITIVE),
    }
}

/// Place on the axis.
fn x(ratio: f64) -> f64 {
    TEXT_WIDTH + ratio.min(RATIO_MAX) / RATIO_MAX * BARS_WIDTH
}

/// An SVG picture: the median as a bar, the least and the greatest as a thin line, the target as a red one.
pub fn svg(figures: &[Figure]) -> String {
    let height = LINE_HEIGHT * (figures.len() as f64 + 1.5);
    let width = TEXT_WIDTH + BARS_WIDTH + 80.0;
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" font-family=\"sans-serif\" \
         font-size=\"12\">\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n"
    );
    for (index, figure) in figures.iter().enumerate() {
        text += &bar(figure, LINE_HEIGHT * (index as f64 + 0.5));
    }
    let (target, bottom) = (x(1.0), height - LINE_HEIGHT);
    text += &format!(
        "<line x1=\"{target}\" y1=\"4\" x2=\"{target}\" y2=\"{bottom}\" stroke=\"#c0392b\" stroke-width=\"1.5\"/>\n\
         <text x=\"{target}\" y=\"{}\" text-anchor=\"middle\" fill=\"#c0392b\">target</text>\n</svg>\n",
        height - 8.0
    );
    text
}

fn bar(figure: &Figure, top: f64) -> String {
    let spread = figure.measured;
    let [median, min, max] =
        [spread.median, spread.min, spread.max].map(|value| x(against(figure.target, value)));
    let colour = if figure.is_met() { "#2e86ab" } else { "#b0b7bf" };
    let (length, middle, line) = (median - TEXT_WIDTH, top + 8.0, top + 12.0);
    let label = figure.what.replace('&', "&amp;").replace('<', "&lt;");
    let end = median.max(min).max(max) + 6.0;
    format!(
        "<text x=\"{}\" y=\"{line}\" text-anchor=\"end\">{label}</text>\n\
         <rect x=\"{TEXT_WIDTH}\" y=\"{top}\" width=\"{length:.1}\" height=\"16\" fill=\"{colour}\"/>\n\
         <line x1=\"{min:.1}\" y1=\"{middle}\" x2=\"{max:.1}\" y2=\"{middle}\" stroke=\"#222\"/>\n\
         <text x=\"{end:.1}\" y=\"{line}\">{} {}</text>\n",
        TEXT_WIDTH - 8.0,
        number(spread.median),
        figure.unit
    )
}
