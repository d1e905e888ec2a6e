//! A single HTML file without scripts or external resources.

use super::{number, tables::Table};

const STYLE: &str = include_str!("style.css");

/// Markup under construction. Every method escapes the text that it is given.
#[derive(Default)]
pub struct Html(String);

fn escape(text: &str) -> String {
    let text = text.replace('&', "&amp;");
    text.replace('<', "&lt;").replace('>', "&gt;")
}

impl Html {
    /// Adds an element with text.
    pub fn text(&mut self, tag: &'static str, class: &'static str, text: &str) {
        self.0 += &format!("<{tag} class='{class}'>{}</{tag}>\n", escape(text));
    }

    /// Adds an element, whose content is added by `fill`.
    pub fn nest(&mut self, tag: &'static str, class: &'static str, fill: impl FnOnce(&mut Self)) {
        self.0 += &format!("<{tag} class='{class}'>\n");
        fill(self);
        self.0 += &format!("</{tag}>\n");
    }

    /// Adds a table with a heading and an explanation.
    pub fn section(&mut self, title: &str, note: &str, table: &Table) {
        if table.rows.len() < 2 {
            return;
        }
        self.text("h2", "", title);
        self.text("p", "", note);
        self.0 += "<div class='scroll'><table>\n";
        for (index, row) in table.rows.iter().enumerate() {
            self.nest("tr", "", |html| {
                for (at, cell) in row.iter().enumerate() {
                    let class = if at < table.text_columns { "text" } else { "" };
                    html.text(if index == 0 { "th" } else { "td" }, class, cell);
                }
            });
        }
        self.0 += "</table></div>\n";
    }

    /// Adds a chart with a horizontal bar for each label and count.
    pub fn bars(&mut self, caption: &str, counts: &[(String, u64)]) {
        let top = counts.iter().map(|(_, count)| *count).fold(1, u64::max);
        self.text("p", "", caption);
        self.nest("figure", "bars", |html| {
            for (label, count) in counts {
                html.text("span", "", label);
                html.0 += &format!("<i style='width:{}%'></i>", 100 * count / top);
                html.text("span", "", &number(*count as f64));
            }
        });
    }

    /// Adds a chart with a column for each second's count, and whether to highlight it.
    pub fn timeline(&mut self, caption: &str, seconds: &[(u64, bool)]) {
        let top = seconds.iter().map(|(count, _)| *count).fold(1, u64::max);
        let (highest, length) = (number(top as f64), seconds.len());
        let caption = format!("{caption} The chart spans {length} s and 0 to {highest}.");
        self.text("p", "", &caption);
        self.nest("figure", "columns", |html| {
            for (at, (count, marked)) in seconds.iter().enumerate() {
                let class = if *marked { "marked" } else { "" };
                let style = format!("height:{}%", 100 * count / top);
                html.0 +=
                    &format!("<i class='{class}' style='{style}' title='{at} s: {count}'></i>");
            }
        });
    }

    /// The whole file.
    pub fn document(self, title: &str) -> String {
        let (title, body) = (escape(title), self.0);
        format!(
            "<!doctype html>\n<html lang='en'>\n<meta charset='utf-8'>\n\
             <meta name='viewport' content='width=device-width, initial-scale=1'>\n\
             <title>{title}</title>\n<style>\n{STYLE}</style>\n\
             <main>\n<h1>{title}</h1>\n{body}</main>\n</html>\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_never_becomes_markup() {
        let (mut html, text) = (Html::default(), "<b>&");
        let mut table = Table::new([text], 1);
        table.push(&[text], &[]);
        html.section(text, text, &table);
        html.bars(text, &[(text.into(), 1)]);
        html.timeline(text, &[(1, true)]);
        let page = html.document(text);
        assert_eq!(page.matches("&lt;b&gt;&amp;").count(), 9);
        assert!(!page.contains("<b>"));
    }
}
