//! Formats the comparison of arms with the reference and over all cases, for the terminal and the HTML report.

use crate::experiment::{
    metrics::{COST_MULTIPLE, RECONNECTS, WAITING, number_format::NumberFormat},
    results::comparison::{Comparison, Outcome, Overall},
};

/// Format of a cost ratio. Ratios are close to 1, so they have one more decimal than "cost / ideal".
pub(super) const RATIO: NumberFormat = NumberFormat { decimals: 3, unit: "" };
const UNKNOWN: &str = "–";

/// A table of plain text with a title. The first row is the header.
pub(super) struct TextTable {
    pub(super) title: String,
    pub(super) rows: Vec<Vec<String>>,
}

/// Explains the columns of the tables.
pub(super) fn legend(comparison: &Comparison<'_>) -> String {
    let Comparison { reference, max_waiting_percent, .. } = comparison;
    let is_sweep = comparison.reference_arms().iter().any(|arm| arm != reference);
    let ratio = if is_sweep {
        format!(
            "The reference is the sweep {reference}. The ratio is an arm's cost divided by the cost on the sweep's Pareto \
             front at the same waiting, or at the nearer end of the front."
        )
    } else {
        format!(
            "The reference is the arm {reference}. The ratio is an arm's cost divided by the reference's cost, \
             regardless of their waiting."
        )
    };
    format!(
        "{ratio} The objective is at most {max_waiting_percent}% waiting. A miss is avoidable if an arm of the reference \
         met the objective. All values are computed from the medians of the repeats."
    )
}

/// Returns the tables that summarize `arms` over all cases. The list is empty if there is only one case.
pub(super) fn overall_tables(comparison: &Comparison<'_>, arms: &[&Overall<'_>]) -> Vec<TextTable> {
    if comparison.case_count == 1 {
        return Vec::new();
    }
    let mut means = vec![header(["arm"].into_iter().chain(OVERALL_HEADINGS))];
    let mut worst = vec![header([
        "arm",
        "highest waiting",
        "in case",
        "highest cost / ideal",
        "in case",
        "highest ratio",
        "in case",
    ])];
    for arm in arms {
        means.push([arm.arm.to_owned()].into_iter().chain(overall_cells(comparison, arm)).collect());
        let case_name = |outcome: Option<Outcome<'_>>| {
            outcome.and_then(|outcome| outcome.case_name()).unwrap_or(UNKNOWN).to_owned()
        };
        let waiting = arm.highest_waiting.medians.waiting;
        worst.push(vec![
            arm.arm.to_owned(),
            WAITING.format.value(waiting),
            case_name(Some(arm.highest_waiting).filter(|_| waiting > 0.0)),
            cell(
                COST_MULTIPLE.format,
                arm.highest_cost_multiple.and_then(|outcome| outcome.medians.cost_multiple),
            ),
            case_name(arm.highest_cost_multiple),
            cell(RATIO, arm.highest_cost_ratio.and_then(|outcome| outcome.cost_ratio())),
            case_name(arm.highest_cost_ratio),
        ]);
    }
    vec![
        TextTable { title: "Over all cases (means of cost and ratio are geometric)".to_owned(), rows: means },
        TextTable { title: "Worst case of each arm".to_owned(), rows: worst },
    ]
}

/// Headings of [`overall_cells`].
pub(super) const OVERALL_HEADINGS: [&str; 6] =
    ["cases", "objective met", "avoidable misses", "mean waiting", "mean cost / ideal", "mean ratio"];

pub(super) fn overall_cells(comparison: &Comparison<'_>, arm: &Overall<'_>) -> [String; 6] {
    let is_complete = arm.cases == comparison.case_count;
    [
        if is_complete {
            arm.cases.to_string()
        } else {
            format!("only {} of {}", arm.cases, comparison.case_count)
        },
        arm.cases_within_objective.to_string(),
        arm.avoidable_misses.to_string(),
        WAITING.format.value(arm.mean_waiting),
        cell(RATIO, arm.mean_cost_multiple),
        cell(RATIO, arm.mean_cost_ratio),
    ]
}

/// Returns the table of one arm, with a row for each case.
pub(super) fn arm_table(comparison: &Comparison<'_>, arm: &str) -> TextTable {
    let rows = comparison.outcomes_of(arm).map(|outcome| (outcome.case_name().unwrap_or_default(), outcome));
    TextTable { title: format!("{arm} in each case"), rows: outcome_rows("case", rows) }
}

/// Returns the table of one case, with a row for each arm that `is_shown` accepts.
pub(super) fn case_table(
    comparison: &Comparison<'_>,
    case: Option<&str>,
    is_shown: impl Fn(&str) -> bool,
) -> TextTable {
    let outcomes =
        comparison.outcomes.iter().filter(|outcome| outcome.case_name() == case && is_shown(outcome.arm));
    TextTable {
        title: "Comparison with the reference".to_owned(),
        rows: outcome_rows("arm", outcomes.map(|outcome| (outcome.arm, outcome))),
    }
}

fn outcome_rows<'a>(
    first_heading: &str,
    outcomes: impl Iterator<Item = (&'a str, &'a Outcome<'a>)>,
) -> Vec<Vec<String>> {
    let mut rows = vec![header([
        first_heading,
        WAITING.heading,
        "objective",
        COST_MULTIPLE.heading,
        "reference / ideal",
        "ratio",
        "reconnects, arm and reference",
        "cheapest reference within objective",
    ])];
    for (name, outcome) in outcomes {
        let Outcome { medians, reference, meets_objective, .. } = *outcome;
        let at_same_waiting = reference.map(|reference| reference.at_same_waiting);
        let objective = match (meets_objective, outcome.is_avoidable_miss()) {
            (true, _) => "met",
            (false, true) => "missed, avoidable",
            (false, false) => "missed",
        };
        let cheapest = reference.map(|reference| match reference.cheapest_within_objective {
            Some(cheapest) => cell(COST_MULTIPLE.format, cheapest.cost_multiple),
            None => format!("none; at best {}", WAITING.format.value(reference.least_waiting)),
        });
        rows.push(vec![
            name.to_owned(),
            WAITING.format.value(medians.waiting),
            objective.to_owned(),
            cell(COST_MULTIPLE.format, medians.cost_multiple),
            cell(COST_MULTIPLE.format, at_same_waiting.and_then(|point| point.cost_multiple)),
            cell(RATIO, outcome.cost_ratio()),
            format!(
                "{}, {}",
                cell(RECONNECTS.format, medians.reconnects),
                cell(RECONNECTS.format, at_same_waiting.and_then(|point| point.reconnects))
            ),
            cheapest.unwrap_or_else(|| UNKNOWN.to_owned()),
        ]);
    }
    rows
}

fn header<'a>(headings: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    headings.into_iter().map(str::to_owned).collect()
}

fn cell(format: NumberFormat, value: Option<f64>) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), |value| format.value(value))
}
