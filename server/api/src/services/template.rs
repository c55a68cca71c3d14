//! Parses and matches the path template of an HTTP rule, as defined by `google/api/http.proto`:
//! `/v1/{name=shelves/*}/books/{id}:lend`.

use std::ops::Range;

use callboard_types::CallError;

use crate::headers::decoded;

/// A path segment that every wildcard matches and no literal does.
pub(crate) const ANY_VALUE: &str = "*";

#[derive(Debug, Default)]
pub(crate) struct Template {
    pub(crate) segments: Vec<Segment>,
    /// The fields that the path sets, each with its segments.
    pub(crate) variables: Vec<(String, Range<usize>)>,
    /// The custom verb, including its colon. Empty if there is none.
    pub(crate) verb: String,
    /// The index of the `**` segment.
    many: Option<usize>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Segment {
    Literal(String),
    One,
    Many,
}

impl Template {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let mut rest = text.strip_prefix('/').ok_or("the path does not begin with /")?;
        let mut template = Self::default();
        if let Some(colon) = rest.rfind(':').filter(|at| !rest[*at..].contains(['/', '}'])) {
            rest[colon..].clone_into(&mut template.verb);
            rest = &rest[..colon];
        }
        while !rest.is_empty() {
            let Some(variable) = rest.strip_prefix('{') else {
                let (segment, after) = rest.split_once('/').unwrap_or((rest, ""));
                template.push(segment)?;
                rest = after;
                continue;
            };
            let (variable, after) = variable.split_once('}').ok_or("a `{` has no matching `}`")?;
            let (field, pattern) = variable.split_once('=').unwrap_or((variable, "*"));
            let start = template.segments.len();
            pattern.split('/').try_for_each(|segment| template.push(segment))?;
            template.variables.push((field.to_owned(), start..template.segments.len()));
            let next = after.strip_prefix('/').or(after.is_empty().then_some(after));
            rest = next.ok_or("a variable must be followed by `/` or by the end of the path")?;
        }
        Ok(template)
    }

    fn push(&mut self, text: &str) -> Result<(), &'static str> {
        let segment = match text {
            "" => return Err("a path segment is empty"),
            "*" => Segment::One,
            "**" if self.many.replace(self.segments.len()).is_some() => {
                return Err("the path contains ** more than once");
            }
            "**" => Segment::Many,
            _ if text.contains(['{', '}', '*', '?']) => {
                return Err(
                    "a literal segment contains one of the reserved characters `{`, `}`, `*` and `?`",
                );
            }
            _ => Segment::Literal(text.to_owned()),
        };
        self.segments.push(segment);
        Ok(())
    }

    /// Returns the template's sort key. If several templates match a path, the one with the lowest key wins.
    pub(crate) fn rank(&self) -> (bool, Vec<u8>) {
        const END: u8 = 2;
        let ranks = self.segments.iter().map(|segment| match segment {
            Segment::Literal(_) => 0,
            Segment::One => 1,
            Segment::Many => 3,
        });
        (self.verb.is_empty(), ranks.chain([END]).collect())
    }

    /// Returns the segments of an example path that matches, with one segment for each wildcard.
    pub(crate) fn example(&self) -> Vec<String> {
        let segments = self.segments.iter().map(|segment| match segment {
            Segment::Literal(text) => text.clone(),
            Segment::One | Segment::Many => ANY_VALUE.to_owned(),
        });
        let mut path: Vec<_> = segments.collect();
        if let Some(last) = path.last_mut() {
            last.push_str(&self.verb);
        }
        path
    }

    /// Returns true if the template matches `path`, whose segments are still percent-encoded.
    pub(crate) fn matches(&self, path: &[&str]) -> bool {
        let count = path.len();
        let expected = self.segments.len();
        (count == expected || (self.many.is_some() && count + 1 >= expected))
            && path.last().unwrap_or(&"").ends_with(&self.verb)
            && self.segments.iter().enumerate().all(|(at, segment)| {
                let mut parts = self.part(path, at..at + 1);
                match segment {
                    Segment::Literal(text) => parts.all(|it| {
                        it == text
                            || (it.contains('%')
                                && decoded("", it.as_bytes()).is_ok_and(|it| it == *text))
                    }),
                    Segment::One => parts.all(|it| !it.is_empty()),
                    Segment::Many => true,
                }
            })
    }

    /// Returns the segments of a matching path that correspond to the template segments `range`.
    fn part<'a>(&self, path: &[&'a str], range: Range<usize>) -> impl Iterator<Item = &'a str> {
        let moved = |at: usize| match self.many {
            Some(many) if at > many => at + path.len() - self.segments.len(),
            _ => at,
        };
        (moved(range.start)..moved(range.end)).map(move |at| {
            let verb = if at + 1 == path.len() { self.verb.len() } else { 0 };
            &path[at][..path[at].len() - verb]
        })
    }

    /// Extracts the values of the variables from a matching path. In a multi-segment variable, an encoded slash stays
    /// encoded.
    pub(crate) fn values(&self, path: &[&str]) -> Result<Vec<String>, CallError> {
        let value = |(_, range): &(String, Range<usize>)| {
            let is_single = range.len() == 1 && self.many != Some(range.start);
            let parts = self.part(path, range.clone()).map(|part| match is_single {
                true => decoded("the path", part.as_bytes()).map(String::from),
                false => decoded_but_slashes(part),
            });
            Ok(parts.collect::<Result<Vec<_>, CallError>>()?.join("/"))
        };
        self.variables.iter().map(value).collect()
    }
}

/// Decodes a segment, but leaves `%2F` and `%2f` as they were sent.
fn decoded_but_slashes(segment: &str) -> Result<String, CallError> {
    let protected = segment.replace("%2F", "%252F").replace("%2f", "%252f");
    decoded("the path", protected.as_bytes()).map(String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(template: &str, path: &str) -> Option<String> {
        let template = Template::parse(template).expect("a template");
        let path: Vec<&str> = path.split_terminator('/').skip(1).collect();
        template.matches(&path).then(|| template.values(&path).expect("text").join(" | "))
    }

    #[test]
    fn a_path_gives_the_variables_their_values() {
        for (template, path, values) in [
            ("/", "/", Some("")),
            ("/a/{x}/b/{y.z}", "/a/1%2F2/b/%C3%A4", Some("1/2 | ä")),
            ("/a/{x}", "/a/urn:7", Some("urn:7")),
            ("/a/{x}:go", "/a/urn:7:go", Some("urn:7")),
            ("/a/{x}:go", "/a/7%3Ago", None),
            ("/a/{x}:go", "/a/:go", None),
            ("/a/{x}", "/a/1/2", None),
            ("/{x=a/*}/b", "/a/1%2F2%20/b", Some("a/1%2F2 ")),
            ("/a/{x=**}", "/a", Some("")),
            ("/a/{x=**}:go", "/a/b/../c:go", Some("b/../c")),
            ("/{x=a/**}/{y}", "/a/b/c/d", Some("a/b/c | d")),
            ("/{x=a/**}/{y}", "/a/d", Some("a | d")),
            ("/{x=a/**}/{y}", "/a", None),
            ("/bücher/*", "/b%C3%BCcher/1", Some("")),
        ] {
            assert_eq!(read(template, path).as_deref(), values, "{template} {path}");
        }
    }

    #[test]
    fn the_more_specific_template_comes_first() {
        let order = ["/a/{x}:go", "/a/b", "/a/{x}", "/a", "/a/**/z", "/a/**", "/*/b"];
        assert!(order.map(|text| Template::parse(text).expect("a template").rank()).is_sorted());
    }

    #[test]
    fn invalid_templates_are_rejected() {
        for text in
            ["", "a", "/a//b", "/{x", "/{x}y", "/y{x}", "/**/**", "/{x={y}}", "/{x=}", "/a?b"]
        {
            assert!(Template::parse(text).is_err(), "{text}");
        }
    }
}
