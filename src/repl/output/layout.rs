//! Layout of results: complete without a width limit; on a narrow terminal, wrapped and without the
//! least important parts.

/// Rows, the first of which is the heading.
pub type Rows = Vec<Vec<String>>;

/// A part of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OutputPart {
    /// Sentences, which may be wrapped between words.
    Text(String),
    /// A table, whose cells may be wrapped.
    Table(Rows),
    /// A table, and a narrower form of the same content.
    Either(Rows, Vec<OutputPart>),
}

/// Columns between two cells.
const GAP: usize = 2;

/// Minimum width of a column whose words are split.
const BROKEN_MIN: usize = 8;

/// The parts below each other, in `width` columns.
pub fn lay(parts: &[OutputPart], width: usize) -> String {
    let laid = parts.iter().map(|part| match part {
        OutputPart::Text(text) => text
            .split('\n')
            .flat_map(|line| broken(line, width, false))
            .collect::<Vec<_>>()
            .join("\n"),
        OutputPart::Either(rows, narrow) if total(&widths(rows, length)) > width => {
            lay(narrow, width)
        }
        OutputPart::Table(rows) | OutputPart::Either(rows, _) => table(rows, width),
    });
    laid.collect::<Vec<_>>().join("\n")
}

fn total(widths: &[usize]) -> usize {
    let gaps = widths.len().saturating_sub(1) * GAP;
    widths.iter().sum::<usize>() + gaps
}

/// The largest `measure` of the cells in each column.
fn widths(rows: &Rows, measure: impl Fn(&str) -> usize) -> Vec<usize> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or_default();
    let of_column = |at: usize| {
        rows.iter()
            .filter_map(|row| row.get(at))
            .map(|cell| measure(cell))
            .max()
            .unwrap_or_default()
    };
    (0..columns).map(of_column).collect()
}

fn length(text: &str) -> usize {
    text.chars().count()
}

/// The rows below each other, in `width` columns if possible.
fn table(rows: &Rows, width: usize) -> String {
    let narrowed = narrowed(rows, width);
    let mut lines: Rows = Vec::new();
    for row in rows {
        // A word that is too long for the last column is not split: nothing is beside it, and it can
        // be copied as a whole.
        let cells = Vec::from_iter(
            row.iter()
                .enumerate()
                .map(|(at, cell)| broken(cell, narrowed[at], at + 1 < narrowed.len())),
        );
        let height = cells.iter().map(Vec::len).max().unwrap_or_default();
        lines.extend((0..height).map(|line| {
            let piece = |cell: &Vec<String>| cell.get(line).cloned().unwrap_or_default();
            cells.iter().map(piece).collect()
        }));
    }
    // A column narrower than its heading is as wide as its widest piece.
    let widths = widths(&lines, length);
    lines
        .iter()
        .map(|line| {
            let cells = line
                .iter()
                .zip(&widths)
                .map(|(cell, &width)| format!("{cell:<width$}"));
            let gap = " ".repeat(GAP);
            cells.collect::<Vec<_>>().join(&gap).trim_end().to_owned()
        })
        .collect::<Vec<_>>()
        .join("\n")
}

/// The width of each column so that all fit into `width`. The widest columns shrink first, and
/// words are split only if there is no other way.
fn narrowed(rows: &Rows, width: usize) -> Vec<usize> {
    let mut wide = widths(rows, length);
    let words = widths(rows, |cell| {
        cell.split(' ').map(length).max().unwrap_or_default()
    });
    for least in [words.clone(), vec![BROKEN_MIN; words.len()]] {
        while total(&wide) > width {
            let widest = wide
                .iter_mut()
                .zip(&least)
                .filter(|(now, least)| **now > **least);
            let Some((widest, _)) = widest.max_by_key(|(now, _)| **now) else {
                break;
            };
            *widest -= 1;
        }
    }
    wide
}

/// Wraps a text to `width` characters. Longer words are split, or exceed the width.
fn broken(text: &str, width: usize, breaks_words: bool) -> Vec<String> {
    let width = width.max(1);
    let (mut lines, mut line) = (Vec::new(), String::new());
    let mut column = 0;
    for (at, word) in text.split(' ').enumerate() {
        let length = length(word);
        if at > 0 && column + 1 + length > width && column > 0 {
            lines.push(std::mem::take(&mut line));
            column = 0;
        } else if at > 0 {
            line.push(' ');
            column += 1;
        }
        for c in word.chars() {
            if breaks_words && column >= width {
                lines.push(std::mem::take(&mut line));
                column = 0;
            }
            line.push(c);
            column += 1;
        }
    }
    lines.push(line);
    lines
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn sample() -> OutputPart {
        OutputPart::Table(vec![
            vec!["NAME".to_owned(), "WHAT IT IS".to_owned()],
            vec!["a".to_owned(), "one two three four".to_owned()],
        ])
    }

    #[test]
    fn a_table_is_whole_where_there_is_room_and_wrapped_where_not() {
        let whole = "NAME  WHAT IT IS\na     one two three four";
        assert_eq!(lay(&[sample()], usize::MAX), whole);
        assert_eq!(lay(&[sample()], 24), whole);
        assert_eq!(
            lay(&[sample()], 16),
            "NAME  WHAT IT IS\na     one two\n      three four"
        );
    }

    #[test]
    fn columns_are_aligned_without_trailing_space() {
        let rows = [["A", "B"], ["long", ""]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(
            lay(&[OutputPart::Table(rows.to_vec())], usize::MAX),
            "A     B\nlong"
        );
    }

    #[test]
    fn a_narrow_form_is_taken_only_where_it_is_needed() {
        let wide = vec![vec!["wide".to_owned(), "table".to_owned()]];
        let either = [OutputPart::Either(
            wide,
            vec![OutputPart::Text("narrow".to_owned())],
        )];
        assert_eq!(lay(&either, 11), "wide  table");
        assert_eq!(lay(&either, 10), "narrow");
    }

    #[test]
    fn a_long_word_is_whole_in_the_last_column_only() {
        let word = "x".repeat(20);
        let rows = |cells: [&str; 2]| OutputPart::Table(vec![cells.map(str::to_owned).to_vec()]);
        assert!(lay(&[rows(["path", &word])], 15).contains(&word));
        let laid = lay(&[rows([&word, "b"])], 15);
        assert!(laid.lines().all(|line| line.len() <= 15), "{laid}");
    }

    proptest! {
        #[test]
        fn nothing_is_lost_and_nothing_hangs(
            cells in proptest::collection::vec("[a-z ]{0,30}", 1..12), width in 0usize..100,
        ) {
            let rows: Rows = cells.chunks(3).map(<[String]>::to_vec).collect();
            let letters = |text: &str| text.chars().filter(char::is_ascii_lowercase).count();
            let all: usize = cells.iter().map(|cell| letters(cell)).sum();
            prop_assert_eq!(letters(&lay(&[OutputPart::Table(rows)], width)), all);
            prop_assert_eq!(letters(&lay(&[OutputPart::Text(cells.join(" "))], width)), all);
        }
    }
}
