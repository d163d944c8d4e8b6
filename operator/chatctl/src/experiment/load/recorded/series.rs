//! Handles rows with the same time: distinguishes a jump in the load from a table that mixes several series.

use std::collections::HashSet;

use anyhow::{Result, bail};

use super::{columns::Columns, excerpt, table::Table};

pub(super) fn ensure_single_series(
    table: &Table<'_>,
    columns: &Columns,
    seconds: &[f64],
    clients: &[Option<f64>],
    notes: &mut Vec<String>,
) -> Result<()> {
    let rows: Vec<usize> = (0..seconds.len()).collect();
    let times: Vec<_> = rows.chunk_by(|one, other| seconds[*one] == seconds[*other]).collect();
    let differs = |rows: &[usize]| rows.windows(2).any(|pair| clients[pair[0]] != clients[pair[1]]);
    let Some(repeated) = times.iter().find(|rows| rows.len() > 1) else { return Ok(()) };
    let Some(jump) = times.iter().find(|rows| differs(rows)) else {
        let line = table.rows[repeated[1]].number;
        notes.push(format!("Lines that repeat a time and its number, first line {line}, were not added up."));
        return Ok(());
    };

    // If the same pair of labels occurs at two different times, the labels identify separate series.
    let mut labels = HashSet::new();
    for pair in times.iter().flat_map(|rows| rows.windows(2)) {
        let (one, other) = (&table.rows[pair[0]], &table.rows[pair[1]]);
        for (column, (first, second)) in one.cells.iter().zip(&other.cells).enumerate() {
            if first != second && column != columns.clients && !labels.insert((column, first, second)) {
                bail!(
                    "line {}: the table has several series with the same times, such as `{}` and `{}`: export their \
                     sum, or one of them",
                    other.number,
                    excerpt(first),
                    excerpt(second)
                );
            }
        }
    }

    let line = table.rows[jump[1]].number;
    let jumps = times.iter().filter(|rows| differs(rows)).count();
    let holds = |pair: &[&[usize]]| {
        pair[0].last().map(|row| clients[*row]) == pair[1].first().map(|row| clients[*row])
    };
    let is_stairs =
        times.len() > 1 && times.windows(2).all(holds) && times.iter().all(|rows| rows.len() <= 2);
    // A hand-written load with jumps has a single row for its first and for its last time.
    let is_crowded = times.iter().any(|rows| rows.len() > 2)
        || [times.first(), times.last()].iter().flatten().any(|rows| rows.len() > 1);
    if jumps * 2 > times.len() && is_crowded && !is_stairs {
        bail!(
            "line {line}: most times have several numbers. Of several series, export their sum or one of them; if \
             the times have lost digits, export them in full"
        );
    }
    notes.push(format!("Lines with the same time, first line {line}, were read as a jump."));
    Ok(())
}
