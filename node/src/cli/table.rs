//! Aligns rows of text in columns.

use super::escape;

/// One line for each row. The first `left` columns are aligned left, the others right.
pub(super) fn lines<R: AsRef<[String]>>(rows: &[R], left: usize) -> Vec<String> {
    let mut widths = Vec::new();
    for (column, cell) in rows.iter().flat_map(|row| row.as_ref().iter().enumerate()) {
        widths.resize(widths.len().max(column + 1), 0);
        widths[column] = escape::line(cell).chars().count().clamp(widths[column], u16::MAX.into());
    }
    let cell = |(column, cell): (usize, &String)| {
        let (cell, width) = (escape::line(cell), widths[column]);
        if column < left { format!("{cell:width$}  ") } else { format!("{cell:>width$}  ") }
    };
    rows.iter()
        .map(|row| String::from_iter(row.as_ref().iter().enumerate().map(cell)).trim_end().to_owned())
        .collect()
}

pub(super) fn text<R: AsRef<[String]>>(rows: &[R], left: usize) -> String {
    lines(rows, left).into_iter().map(|line| line + "\n").collect()
}
