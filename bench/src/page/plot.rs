//! Line plots as SVG, with labelled axes and a legend.

use super::escaped;
use std::fmt::Write;

const WIDTH: f64 = 860.0;
/// Edges of the plotted area.
const LEFT: f64 = 76.0;
const RIGHT: f64 = WIDTH - 24.0;
const TOP: f64 = 30.0;
const BOTTOM: f64 = 210.0;
const X_LABELS_MAX: usize = 12;
const COLORS: [&str; 6] = ["#1b6ca8", "#c2571a", "#2e7d32", "#8e24aa", "#b8860b", "#546e7a"];

pub(super) struct Plot<'a> {
    pub(super) x_name: &'a str,
    /// One for each point of a line.
    pub(super) x_labels: Vec<String>,
    pub(super) y_name: &'a str,
    pub(super) lines: Vec<(&'a str, Vec<f64>)>,
}

impl Plot<'_> {
    /// Empty if all points are zero.
    pub(super) fn svg(&self) -> String {
        let highest = self.lines.iter().flat_map(|(_, points)| points).copied().fold(0.0, f64::max);
        if highest <= 0.0 {
            return String::new();
        }
        let top = round_up(highest);
        let x = |at: usize| LEFT + at as f64 * (RIGHT - LEFT) / (self.x_labels.len().max(2) - 1) as f64;
        let y = |value: f64| BOTTOM - value / top * (BOTTOM - TOP);
        let (x_name, y_name) = (escaped(self.x_name), escaped(self.y_name));
        let mut svg = format!(
            "<svg viewBox=\"0 0 {WIDTH} {}\" role=\"img\" aria-label=\"{y_name} by {x_name}\">\
             <text class=\"mid\" transform=\"translate(14 {}) rotate(-90)\">{y_name}</text>\
             <text class=\"mid\" x=\"{}\" y=\"{}\">{x_name}</text>",
            BOTTOM + 46.0,
            (TOP + BOTTOM) / 2.0,
            (LEFT + RIGHT) / 2.0,
            BOTTOM + 38.0
        );
        // Writing to a string does not fail, here and below.
        for value in [0.0, top / 2.0, top] {
            let _ = write!(
                svg,
                "<path d=\"M{LEFT} {0:.1}H{RIGHT}\" stroke=\"#d9e0e6\"/>\
                 <text class=\"end\" x=\"{1}\" y=\"{0:.1}\" dy=\"4\">{2}</text>",
                y(value),
                LEFT - 8.0,
                (value * 1e6).round() / 1e6
            );
        }
        let every = self.x_labels.len().div_ceil(X_LABELS_MAX).max(1);
        for (at, label) in self.x_labels.iter().enumerate().skip(every - 1).step_by(every) {
            let (x, y, label) = (x(at), BOTTOM + 18.0, escaped(label));
            let _ = write!(svg, "<text class=\"mid\" x=\"{x:.1}\" y=\"{y}\">{label}</text>");
        }
        for (place, ((name, points), color)) in self.lines.iter().zip(COLORS.iter().cycle()).enumerate() {
            let point = |(at, value): (usize, &f64)| format!("{:.1},{:.1}", x(at), y(*value));
            let points: Vec<String> = points.iter().enumerate().map(point).collect();
            let legend = LEFT + place as f64 * 110.0;
            let _ = write!(
                svg,
                "<polyline fill=\"none\" stroke=\"{color}\" stroke-width=\"1.6\" points=\"{}\"/>\
                 <rect x=\"{legend}\" y=\"4\" width=\"12\" height=\"12\" fill=\"{color}\"/>\
                 <text x=\"{}\" y=\"14\">{}</text>",
                points.join(" "),
                legend + 17.0,
                escaped(name)
            );
        }
        svg + "</svg>"
    }
}

/// The next round number that also has a round half.
fn round_up(value: f64) -> f64 {
    let power = 10_f64.powf(value.log10().floor());
    let steps = [1.0, 1.2, 1.6, 2.0, 3.0, 4.0, 6.0, 8.0].map(|step| step * power);
    steps.into_iter().find(|step| *step >= value).unwrap_or(10.0 * power)
}
