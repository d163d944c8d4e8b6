//! Describes a chart as axes and layers, and draws it as SVG.
//!
//! `plotters` draws the axes and the text. Marks are written as SVG elements directly, because `plotters`
//! draws each dash of a line as a separate element, which takes megabytes for a line that oscillates.

use std::fmt::Write as _;

use anyhow::{Context, Result};
use plotters::{
    chart::ChartBuilder,
    coord::Shift,
    prelude::{DrawingArea, IntoDrawingArea, SVGBackend},
    style::{
        Color, RGBColor, WHITE,
        text_anchor::{HPos, Pos, VPos},
    },
};

use super::{
    super::escape::{escape_html, printable},
    SVG_PREFIX,
    axis::Axis,
    legend::{LABEL_OFFSET, LINE_HEIGHT, LegendLayout, SYMBOL_WIDTH},
    style::{BLACK, FONT_SIZE, LIGHT_GREY, Marker, Stroke, WIDTH, text_style, text_width, units},
};

// Lengths are in pixels.
const MARGIN: f64 = 8.0;
/// The right margin has room for half of the last label of the x axis.
const RIGHT_MARGIN: f64 = 42.0;
const X_LABEL_AREA_HEIGHT: f64 = 48.0;
const TICK_LENGTH: f64 = 4.0;
/// Minimum width reserved for the labels of the y axis, so that the plot areas of most charts line up.
const MIN_Y_LABEL_WIDTH: f64 = 50.0;
const TOOLTIP_RADIUS: f64 = 6.0;

/// A point in the coordinates of the axes.
pub(super) type Point = (f64, f64);
/// A point in drawing units.
type Position = (i32, i32);
type Canvas<'a> = DrawingArea<SVGBackend<'a>, Shift>;

pub(super) struct Figure {
    /// Describes the chart for screen readers. It is not drawn, because a paper has its own captions.
    pub(super) description: String,
    /// Height in pixels, without the legend.
    pub(super) height: f64,
    pub(super) x_axis: Axis,
    pub(super) y_axis: Axis,
    /// The layers from back to front.
    pub(super) layers: Vec<Layer>,
    /// Text that a browser shows when the pointer is over a point.
    pub(super) tooltips: Vec<(Point, String)>,
}

pub(super) struct Layer {
    /// Text of the layer's legend entry, or `None` if it has no entry.
    pub(super) label: Option<String>,
    pub(super) mark: Mark,
}

pub(super) enum Mark {
    /// A filled polygon.
    Area {
        outline: Vec<Point>,
        colour: RGBColor,
    },
    Line {
        points: Vec<Point>,
        stroke: Stroke,
    },
    Markers {
        points: Vec<Point>,
        marker: Marker,
    },
    /// A line with markers at the points in `marked`.
    MarkedLine {
        points: Vec<Point>,
        stroke: Stroke,
        marked: Vec<Point>,
        marker: Marker,
    },
}

impl Mark {
    pub(super) fn labelled(self, label: impl Into<String>) -> Layer {
        Layer { label: Some(printable(&label.into()).replace('\n', " ")), mark: self }
    }

    pub(super) fn unlabelled(self) -> Layer {
        Layer { label: None, mark: self }
    }

    /// Returns the SVG elements of this mark.
    fn to_svg(&self, locate: &dyn Fn(&Point) -> Position) -> String {
        let path = |points: &[Point]| simplify(points.iter().map(locate));
        let markers = |points: &[Point], marker: &Marker| -> String {
            points.iter().map(|point| marker_element(locate(point), marker)).collect()
        };
        match self {
            Self::Area { outline, colour } => polygon_element(&path(outline), *colour),
            Self::Line { points, stroke } => line_element(&path(points), stroke),
            Self::Markers { points, marker } => markers(points, marker),
            Self::MarkedLine { points, stroke, marked, marker } => {
                line_element(&path(points), stroke) + &markers(marked, marker)
            }
        }
    }

    /// Returns a sample of this mark for the legend, in pixels from the left end of its centre line.
    fn legend_symbol(&self) -> Self {
        let line = vec![(0.0, 0.0), (SYMBOL_WIDTH, 0.0)];
        let centre = vec![(SYMBOL_WIDTH / 2.0, 0.0)];
        match *self {
            Self::Area { colour, .. } => {
                let outline = vec![(0.0, -6.0), (SYMBOL_WIDTH, -6.0), (SYMBOL_WIDTH, 6.0), (0.0, 6.0)];
                Self::Area { outline, colour }
            }
            Self::Line { stroke, .. } => Self::Line { points: line, stroke },
            Self::Markers { marker, .. } => Self::Markers { points: centre, marker },
            Self::MarkedLine { stroke, marker, .. } => {
                Self::MarkedLine { points: line, stroke, marked: centre, marker }
            }
        }
    }
}

impl Figure {
    pub(super) fn to_svg(&self) -> Result<String> {
        let legend = LegendLayout::new(self.legend_entries().map(|(label, _)| label), WIDTH - 2.0 * MARGIN);
        let height = self.height + legend.height + MARGIN;
        let (view_width, view_height) = (units(WIDTH), units(height));
        let mut document = String::new();
        let marks = {
            let size = (view_width.unsigned_abs(), view_height.unsigned_abs());
            let canvas = SVGBackend::with_string(&mut document, size).into_drawing_area();
            canvas.fill(&WHITE)?;
            let marks = self.draw_plot(&canvas)? + &self.draw_legend(&canvas, &legend)?;
            canvas.present()?;
            marks
        };
        // Replace the root element, whose size is in drawing units and which has no accessible name.
        let elements = document.split_once('>').and_then(|(_, rest)| rest.trim_end().strip_suffix("</svg>"));
        Ok(format!(
            "{SVG_PREFIX} width=\"{WIDTH}\" height=\"{height}\" viewBox=\"0 0 {view_width} {view_height}\" \
             stroke-linejoin=\"round\" role=\"img\" aria-label=\"{}\">{}{marks}</svg>\n",
            escape_html(&self.description),
            elements.context("the plotting library did not produce an SVG document")?
        ))
    }

    fn legend_entries(&self) -> impl Iterator<Item = (&str, &Mark)> {
        self.layers.iter().filter_map(|layer| Some((layer.label.as_deref()?, &layer.mark)))
    }

    /// Draws the axes. Returns the SVG elements of the layers and the tooltips.
    fn draw_plot(&self, canvas: &Canvas<'_>) -> Result<String> {
        let label_width =
            self.y_axis.ticks.iter().map(|tick| text_width(&tick.label)).fold(MIN_Y_LABEL_WIDTH, f64::max);
        let (plot, _) = canvas.split_vertically(units(self.height));
        let mut chart = ChartBuilder::on(&plot)
            .margin(units(MARGIN))
            .margin_right(units(RIGHT_MARGIN))
            .x_label_area_size(units(X_LABEL_AREA_HEIGHT))
            .y_label_area_size(units(FONT_SIZE + label_width + 2.0 * TICK_LENGTH + MARGIN))
            .build_cartesian_2d(self.x_axis.clone(), self.y_axis.clone())?;
        chart
            .configure_mesh()
            .x_desc(&self.x_axis.title)
            .y_desc(&self.y_axis.title)
            .label_style(text_style())
            .axis_desc_style(text_style())
            .axis_style(BLACK.stroke_width(units(0.75).unsigned_abs()))
            .bold_line_style(LIGHT_GREY.stroke_width(units(0.5).unsigned_abs()))
            .set_all_tick_mark_size(units(TICK_LENGTH))
            .draw()?;
        let mut elements: String =
            self.layers.iter().map(|layer| layer.mark.to_svg(&|point| chart.backend_coord(point))).collect();
        for (point, text) in &self.tooltips {
            let (x, y) = chart.backend_coord(point);
            writeln!(
                elements,
                "<circle cx=\"{x}\" cy=\"{y}\" r=\"{}\" fill=\"none\" pointer-events=\"all\"><title>{}</title></circle>",
                units(TOOLTIP_RADIUS),
                escape_html(text)
            )?;
        }
        Ok(elements)
    }

    /// Draws the labels of the legend. Returns the SVG elements of its symbols.
    fn draw_legend(&self, canvas: &Canvas<'_>, legend: &LegendLayout) -> Result<String> {
        let mut symbols = String::new();
        let style = text_style().pos(Pos::new(HPos::Left, VPos::Center));
        for ((_, mark), entry) in self.legend_entries().zip(&legend.entries) {
            let (left, middle) = (MARGIN + entry.x, self.height + entry.y + LINE_HEIGHT / 2.0);
            let locate = |(x, y): &Point| (units(left + x), units(middle + y));
            symbols += &mark.legend_symbol().to_svg(&locate);
            for (index, line) in entry.lines.iter().enumerate() {
                canvas.draw_text(line, &style, locate(&(LABEL_OFFSET, LINE_HEIGHT * index as f64)))?;
            }
        }
        Ok(symbols)
    }
}

fn line_element(path: &[Position], stroke: &Stroke) -> String {
    let dash =
        stroke.dash.map(|dash| format!(" stroke-dasharray=\"{} {}\"", units(dash.length), units(dash.gap)));
    format!(
        "<polyline fill=\"none\" stroke=\"{}\" stroke-width=\"{}\"{} points=\"{}\"/>\n",
        format_colour(stroke.colour),
        units(stroke.width),
        dash.unwrap_or_default(),
        format_points(path)
    )
}

fn polygon_element(corners: &[Position], colour: RGBColor) -> String {
    format!("<polygon fill=\"{}\" points=\"{}\"/>\n", format_colour(colour), format_points(corners))
}

fn marker_element((x, y): Position, marker: &Marker) -> String {
    let mut corners: Vec<Position> =
        marker.corners().into_iter().map(|(right, down)| (x + units(right), y + units(down))).collect();
    if marker.is_filled {
        return polygon_element(&corners, marker.colour);
    }
    // Repeat the first edge, so that every corner is joined.
    corners.extend_from_within(..2);
    line_element(&corners, &Stroke::solid(marker.colour, 1.5))
}

fn format_colour(RGBColor(red, green, blue): RGBColor) -> String {
    format!("#{red:02X}{green:02X}{blue:02X}")
}

fn format_points(points: &[Position]) -> String {
    points.iter().map(|(x, y)| format!("{x},{y}")).collect::<Vec<_>>().join(" ")
}

/// Removes repeated points, and the inner points of horizontal segments. This keeps step functions small.
fn simplify(points: impl Iterator<Item = Position>) -> Vec<Position> {
    let mut path: Vec<Position> = Vec::new();
    for point in points {
        match &mut path[..] {
            [.., last] if *last == point => {}
            [.., before, last] if before.1 == last.1 && last.1 == point.1 => *last = point,
            _ => path.push(point),
        }
    }
    path
}
