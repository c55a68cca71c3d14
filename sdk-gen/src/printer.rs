//! Writes indented text. All back ends produce their output through this module, so that indentation, blank lines and
//! comment markers are consistent.

use crate::model::Comments;

/// A comment syntax.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommentStyle {
    /// `/** … */` with ` * ` in front of each line: TypeScript.
    JsDoc,
    /// Like `JsDoc`, with HTML special characters escaped: Java.
    JavaDoc,
    /// `# ` in front of each line: Python comments.
    Hash,
    /// `"""…"""`: Python documentation.
    DocString,
    /// `// ` in front of each line.
    Slashes,
}

/// A builder for indented text.
#[derive(Debug, Clone)]
pub struct Printer {
    text: String,
    unit: &'static str,
    depth: usize,
}

impl Printer {
    /// Creates an empty printer that indents each level by `unit`.
    pub fn new(unit: &'static str) -> Self {
        Printer { text: String::new(), unit, depth: 0 }
    }

    /// Prints `text` at the current indentation. It may contain several lines. Empty lines are not indented.
    pub fn line(&mut self, text: impl AsRef<str>) -> &mut Self {
        for line in text.as_ref().split('\n') {
            let line = line.trim_end();
            if !line.is_empty() {
                self.text.extend(std::iter::repeat_n(self.unit, self.depth));
                self.text.push_str(line);
            }
            self.text.push('\n');
        }
        self
    }

    /// Prints several lines.
    pub fn lines(&mut self, lines: impl IntoIterator<Item = impl AsRef<str>>) -> &mut Self {
        for line in lines {
            self.line(line);
        }
        self
    }

    /// Prints an empty line, unless the text is empty or already ends with one.
    pub fn blank(&mut self) -> &mut Self {
        if !self.text.is_empty() && !self.text.ends_with("\n\n") {
            self.text.push('\n');
        }
        self
    }

    /// Ends the text with exactly `count` empty lines. Python style requires two between top-level declarations.
    pub fn blanks(&mut self, count: usize) -> &mut Self {
        while self.text.ends_with("\n\n") {
            self.text.pop();
        }
        if !self.text.is_empty() {
            self.text.extend(std::iter::repeat_n('\n', count));
        }
        self
    }

    /// Runs `body` with the indentation one level deeper.
    pub fn indent(&mut self, body: impl FnOnce(&mut Printer)) -> &mut Self {
        self.depth += 1;
        body(self);
        self.depth -= 1;
        self
    }

    /// Prints `open`, then the indented `body`, then `close` unless it is empty.
    pub fn block(
        &mut self,
        open: impl AsRef<str>,
        close: &str,
        body: impl FnOnce(&mut Printer),
    ) -> &mut Self {
        self.line(open).indent(body);
        if !close.is_empty() {
            self.line(close);
        }
        self
    }

    /// Prints a comment. Does nothing if there are no lines.
    pub fn comment(&mut self, style: CommentStyle, lines: &[impl AsRef<str>]) -> &mut Self {
        let lines: Vec<String> = lines.iter().map(|line| escape(style, line.as_ref())).collect();
        let [first, rest @ ..] = lines.as_slice() else {
            return self;
        };
        match style {
            CommentStyle::JsDoc | CommentStyle::JavaDoc if rest.is_empty() => {
                self.line(format!("/** {first} */"))
            }
            CommentStyle::JsDoc | CommentStyle::JavaDoc => {
                self.line("/**").lines(lines.iter().map(|line| format!(" * {line}"))).line(" */")
            }
            CommentStyle::Hash => self.lines(lines.iter().map(|line| format!("# {line}"))),
            CommentStyle::Slashes => self.lines(lines.iter().map(|line| format!("// {line}"))),
            CommentStyle::DocString if rest.is_empty() => self.line(format!("\"\"\"{first}\"\"\"")),
            CommentStyle::DocString => {
                self.line(format!("\"\"\"{first}")).lines(rest).line("\"\"\"")
            }
        }
    }

    /// Prints a declaration's comment, followed by the `deprecated` note if one is given.
    pub fn doc(
        &mut self,
        style: CommentStyle,
        comments: &Comments,
        deprecated: Option<&str>,
    ) -> &mut Self {
        let mut lines = comments.lines();
        if let Some(note) = deprecated {
            if !lines.is_empty() {
                lines.push(String::new());
            }
            lines.push(note.to_owned());
        }
        self.comment(style, &lines)
    }

    /// Appends another printer's text at the current indentation.
    pub fn append(&mut self, other: &Printer) -> &mut Self {
        if let Some(text) = other.text.strip_suffix('\n') {
            self.line(text);
        }
        self
    }

    /// Returns the text, which is empty or ends with exactly one newline.
    pub fn finish(self) -> String {
        let mut text = self.text;
        text.truncate(text.trim_end_matches('\n').len());
        if !text.is_empty() {
            text.push('\n');
        }
        text
    }
}

/// Escapes text that would end the comment or that the documentation tool would interpret.
fn escape(style: CommentStyle, line: &str) -> String {
    match style {
        CommentStyle::JsDoc => line.replace("*/", "*\\/"),
        CommentStyle::JavaDoc => line
            .replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;")
            .replace('@', "&#64;")
            .replace("*/", "*&#47;")
            // Java reads Unicode escapes even inside comments.
            .replace("\\u", "&#92;u"),
        CommentStyle::DocString => {
            let line = line.replace('\\', "\\\\").replace("\"\"\"", "\\\"\\\"\\\"");
            match line.strip_suffix('"') {
                Some(rest) if !rest.ends_with('\\') => format!("{rest}\\\""),
                _ => line,
            }
        }
        CommentStyle::Hash | CommentStyle::Slashes => line.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_indent_and_empty_lines_stay_empty() {
        let mut printer = Printer::new("  ");
        printer.block("class A {", "}", |p| {
            p.line("one();").blank().blank().line("two(\n  3,\n);");
        });
        assert_eq!(printer.finish(), "class A {\n  one();\n\n  two(\n    3,\n  );\n}\n");
    }

    #[test]
    fn a_comment_cannot_end_itself() {
        let print = |style| {
            let mut printer = Printer::new("  ");
            printer.comment(style, &["a */ b \"\"\" <c> \\u0041 \""]);
            printer.finish()
        };
        assert_eq!(print(CommentStyle::JsDoc), "/** a *\\/ b \"\"\" <c> \\u0041 \" */\n");
        assert_eq!(
            print(CommentStyle::JavaDoc),
            "/** a *&#47; b \"\"\" &lt;c&gt; &#92;u0041 \" */\n"
        );
        assert_eq!(
            print(CommentStyle::DocString),
            "\"\"\"a */ b \\\"\\\"\\\" <c> \\\\u0041 \\\"\"\"\"\n"
        );
    }
}
