//! Content negotiation by the `Accept` header (RFC 9110, section 12.5.1).

use std::cmp::Reverse;

use http::{HeaderMap, header::ACCEPT};

/// The media ranges of a request, in the order of the header.
pub(super) struct Accept<'a>(Vec<Range<'a>>);

struct Range<'a> {
    media_type: &'a str,
    /// The `q` parameter in thousandths. Zero means "not acceptable".
    weight: u16,
}

/// How strongly a request prefers a media type. A greater value wins.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Preference {
    weight: u16,
    precision: Precision,
    position: Reverse<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precision {
    AnyType,
    AnySubtype,
    Exact,
}

impl<'a> Accept<'a> {
    /// Parses the `Accept` header, ignoring ranges with a malformed weight. A request without the header accepts
    /// everything.
    pub(super) fn of(headers: &'a HeaderMap) -> Self {
        let lines = headers.get_all(ACCEPT).iter().filter_map(|line| line.to_str().ok());
        let ranges = lines.flat_map(|line| split_unquoted(line, ',')).filter_map(Range::parse);
        let mut ranges: Vec<_> = ranges.collect();
        if ranges.is_empty() {
            ranges.extend(Range::parse("*/*"));
        }
        Self(ranges)
    }

    /// Returns the acceptable offer that the request prefers. Offers are ranked by weight, then precision, then their
    /// order in the header, and then their order in `offers`.
    pub(super) fn choose<T: Copy>(&self, offers: &[(&str, T)]) -> Option<T> {
        let rated = offers.iter().filter_map(|(name, offer)| Some((self.preference(name)?, offer)));
        let acceptable = rated.filter(|(preference, _)| preference.weight > 0);
        acceptable.rev().max_by(|one, other| one.0.cmp(&other.0)).map(|(_, offer)| *offer)
    }

    /// Returns true if the request accepts the media type explicitly, and not only through a wildcard.
    pub(super) fn names(&self, media_type: &str) -> bool {
        self.preference(media_type)
            .is_some_and(|it| it.weight > 0 && it.precision == Precision::Exact)
    }

    /// Returns true if the request gives the media type a weight of zero.
    pub(super) fn excludes(&self, media_type: &str) -> bool {
        self.preference(media_type).is_some_and(|it| it.weight == 0)
    }

    /// Returns the preference given by the most precise matching range.
    fn preference(&self, media_type: &str) -> Option<Preference> {
        let matching = self.0.iter().enumerate().filter_map(|(at, range)| {
            let precision = range.matches(media_type)?;
            Some(Preference { weight: range.weight, precision, position: Reverse(at) })
        });
        matching.max_by_key(|it| (it.precision, it.position))
    }
}

impl<'a> Range<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = split_unquoted(text, ';');
        let media_type = parts.next().filter(|media_type| !media_type.is_empty())?;
        let mut parameters = parts.filter_map(|parameter| parameter.split_once('='));
        let weight = match parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("q")) {
            Some((_, q)) => q.trim().parse::<f32>().ok().filter(|q| (0.0..=1.0).contains(q))?,
            None => 1.0,
        };
        Some(Self { media_type, weight: (weight * 1_000.0).round() as u16 })
    }

    fn matches(&self, media_type: &str) -> Option<Precision> {
        let (main_type, _) = media_type.split_once('/')?;
        match self.media_type.strip_suffix("/*") {
            Some("*") => Some(Precision::AnyType),
            Some(own) => own.eq_ignore_ascii_case(main_type).then_some(Precision::AnySubtype),
            None => self.media_type.eq_ignore_ascii_case(media_type).then_some(Precision::Exact),
        }
    }
}

/// Splits at each separator that is not inside a quoted string, and trims the parts.
fn split_unquoted(text: &str, separator: char) -> impl Iterator<Item = &str> {
    let mut quoted = false;
    let mut escaped = false;
    let parts = text.split(move |character| {
        match character {
            _ if escaped => escaped = false,
            '\\' if quoted => escaped = true,
            '"' => quoted = !quoted,
            _ => return character == separator && !quoted,
        }
        false
    });
    parts.map(str::trim)
}
