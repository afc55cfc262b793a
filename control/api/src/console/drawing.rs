//! A chart as SVG, drawn by `plotters`. Its only texts are numbers: the console shows the legend, which may quote statements.

use axum::http::StatusCode;
use plotters::prelude::*;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::admin::ErrorBody;

const DAY_SECONDS: i64 = 24 * 60 * 60;
const HEIGHT: u32 = 180;
/// Pixels to the left and to the right of the plotting area.
pub(super) const MARGINS: [u32; 2] = [62, 18];
/// A grey that is legible on both light and dark backgrounds.
const GREY: RGBColor = RGBColor(0x84, 0x8d, 0x9a);

/// The unit of a chart's values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Unit {
    Count,
    PerSecond,
    Milliseconds,
    Percent,
    Bytes,
    BytesPerSecond,
}

/// One line or area of a chart.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Series {
    /// The series name.
    pub name: String,
    /// The colour in the drawing, as 0xRRGGBB.
    pub color: u32,
    /// A value for each step; null where there is no history.
    pub values: Vec<Option<f64>>,
}

/// One chart.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Chart {
    /// The chart's name in the parameter `charts`.
    pub name: String,
    /// The title.
    pub title: String,
    /// The unit of its values.
    pub unit: Unit,
    /// Whether the series add up to a total.
    pub stacked: bool,
    /// The series.
    pub series: Vec<Series>,
    /// The drawing, with axes and without a legend, if `width` was given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub svg: Option<String>,
}

/// The size and the time axis of a drawing.
pub(super) struct Frame {
    pub(super) width: u32,
    /// Local time of the first value, in seconds since 1970.
    pub(super) first: i64,
    /// Seconds from one value to the next.
    pub(super) step: i64,
}

pub(super) fn svg(chart: &Chart, frame: &Frame) -> Result<String, ErrorBody> {
    let mut text = String::new();
    let failed = |error| {
        ErrorBody::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", format!("cannot draw the chart: {error}"))
    };
    draw(chart, frame, &mut text).map_err(failed)?;
    Ok(text)
}

/// For each series and step, the lower and the upper edge.
fn edges(chart: &Chart, points: usize) -> Vec<Vec<Option<(f64, f64)>>> {
    let mut floor = vec![0.0; points];
    let mut all = Vec::new();
    for series in &chart.series {
        let edges = series.values.iter().zip(&mut floor).map(|(value, floor)| {
            let edge = (*floor, *floor + (*value)?);
            if chart.stacked {
                *floor = edge.1;
            }
            Some(edge)
        });
        all.push(edges.collect());
    }
    all
}

/// The divisor of the labels of an axis that reaches `top`, and their suffix.
fn scale(unit: Unit, top: f64) -> (f64, &'static str) {
    let steps: &[(f64, &'static str)] = match unit {
        Unit::Count | Unit::PerSecond => &[(1.0, ""), (1e3, "k"), (1e6, "M")],
        Unit::Milliseconds => &[(1.0, " ms"), (1e3, " s")],
        Unit::Percent => &[(1.0, "%")],
        Unit::Bytes | Unit::BytesPerSecond => {
            &[(1.0, " B"), (1024.0, " KiB"), (1048576.0, " MiB"), (1073741824.0, " GiB")]
        }
    };
    steps.iter().rev().find(|(divisor, _)| top >= *divisor).copied().unwrap_or(steps[0])
}

/// The least round number that is not below a positive `value`.
fn round_up(value: f64) -> f64 {
    let magnitude = 10f64.powf(value.log10().floor());
    let round = [1.0, 1.5, 2.0, 3.0, 4.0, 6.0, 8.0].map(|factor| factor * magnitude);
    round.into_iter().find(|round| *round >= value).unwrap_or(10.0 * magnitude)
}

fn draw(chart: &Chart, frame: &Frame, text: &mut String) -> Result<(), DrawingAreaErrorKind<std::io::Error>> {
    let points = chart.series.first().map_or(0, |series| series.values.len()).max(2);
    let time = |at: usize| frame.first + frame.step * at as i64;
    let first = time(0);
    let last = time(points - 1);
    let edges = edges(chart, points);
    let least_top = if chart.unit == Unit::Percent { 100.0 } else { 1.0 };
    let top = edges.iter().flatten().flatten().map(|(_, upper)| *upper).fold(least_top, f64::max);
    let (divisor, suffix) = scale(chart.unit, top);
    let most_labels = i64::from(frame.width / 80).max(2);
    let spacings = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720].map(|minutes| minutes * 60);
    let mut spacings = spacings.into_iter().chain([1, 2, 4, 7].map(|days| days * DAY_SECONDS));
    let spacing = spacings.find(|spacing| (last - first) / spacing < most_labels).unwrap_or(14 * DAY_SECONDS);
    // The times have the offset of the reader's zone added.
    let format = if spacing < DAY_SECONDS { "%H:%M" } else { "%b %-d" };
    let label = |time: &i64| jiff::Timestamp::from_second(*time).unwrap_or_default().strftime(format).to_string();
    let marks: Vec<i64> = ((first + spacing - 1) / spacing..=last / spacing).map(|mark| mark * spacing).collect();

    let area = SVGBackend::with_string(text, (frame.width, HEIGHT)).into_drawing_area();
    let mut plot = ChartBuilder::on(&area)
        .margin_top(10)
        .margin_right(MARGINS[1])
        .y_label_area_size(MARGINS[0])
        .x_label_area_size(24)
        .build_cartesian_2d((first..last).with_key_points(marks), 0.0..round_up(top / divisor))?;
    plot.configure_mesh()
        .disable_x_mesh()
        .y_labels(5)
        .max_light_lines(0)
        .light_line_style(TRANSPARENT)
        .bold_line_style(GREY.mix(0.18))
        .axis_style(GREY.mix(0.35))
        .label_style(("system-ui, sans-serif", 14).into_font().color(&GREY))
        .x_label_formatter(&label)
        .y_label_formatter(&|value| format!("{}{suffix}", (value * 100.0).round() / 100.0))
        .draw()?;
    // From the top down, so that an empty series does not paint its line over that of the series below it.
    for (series, edges) in chart.series.iter().zip(&edges).rev() {
        let [_, red, green, blue] = series.color.to_be_bytes();
        let color = RGBColor(red, green, blue);
        let known: Vec<(i64, f64, f64)> = edges
            .iter()
            .enumerate()
            .filter_map(|(at, edge)| edge.map(|(lower, upper)| (time(at), lower / divisor, upper / divisor)))
            .collect();
        // A gap in the history stays a gap.
        for run in known.chunk_by(|one, next| next.0 - one.0 == frame.step) {
            let line: Vec<(i64, f64)> = run.iter().map(|(time, _, upper)| (*time, *upper)).collect();
            if chart.stacked {
                let floor = run.iter().rev().map(|(time, lower, _)| (*time, *lower));
                let outline: Vec<(i64, f64)> = line.iter().copied().chain(floor).collect();
                plot.draw_series([Polygon::new(outline, color.mix(0.45).filled())])?;
            }
            if let [point] = line[..] {
                plot.draw_series([Circle::new(point, 2, color.filled())])?;
            } else {
                plot.draw_series(LineSeries::new(line, color.stroke_width(if chart.stacked { 1 } else { 2 })))?;
            }
        }
    }
    area.present()
}
