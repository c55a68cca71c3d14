//! Case conversion and path helpers shared by the back ends. Each back end applies its own language's rules, such as
//! keyword escaping.

/// Splits an rpc name into lower-case words: `GetHTTPStatus2` becomes `get`, `http`, `status2`. Underscores also
/// separate words.
pub fn words(name: &str) -> Vec<String> {
    let characters: Vec<char> = name.chars().collect();
    let mut words = vec![String::new()];
    for (index, character) in characters.iter().enumerate() {
        if *character == '_' {
            words.push(String::new());
            continue;
        }
        let before = index.checked_sub(1).map(|index| characters[index]);
        let after = characters.get(index + 1);
        let starts = character.is_uppercase()
            && (before.is_some_and(|c| c.is_lowercase() || c.is_ascii_digit())
                || before.is_some_and(char::is_uppercase)
                    && after.is_some_and(|c| c.is_lowercase()));
        if starts {
            words.push(String::new());
        }
        if let Some(word) = words.last_mut() {
            word.extend(character.to_lowercase());
        }
    }
    words.retain(|word| !word.is_empty());
    words
}

/// Converts `SetLanguage` to `set_language`.
pub fn snake(name: &str) -> String {
    words(name).join("_")
}

/// Converts `SetLanguage` to `SET_LANGUAGE`.
pub fn screaming(name: &str) -> String {
    snake(name).to_uppercase()
}

/// Converts `SetLanguage` or `set_language` to `setLanguage`.
pub fn camel(name: &str) -> String {
    let mut words = words(name).into_iter();
    let first = words.next().unwrap_or_default();
    words.fold(first, |name, word| name + &capital(&word))
}

/// Returns a field's name in ProtoJSON and in protobuf-es: each underscore is removed and the next letter is
/// capitalised. Other characters are unchanged.
pub fn proto_camel(name: &str) -> String {
    let mut result = String::with_capacity(name.len());
    let mut raise = false;
    for character in name.chars() {
        if character == '_' {
            raise = true;
        } else if std::mem::take(&mut raise) {
            result.push(character.to_ascii_uppercase());
        } else {
            result.push(character);
        }
    }
    result
}

fn capital(word: &str) -> String {
    let mut characters = word.chars();
    characters
        .next()
        .map(|first| first.to_uppercase().chain(characters).collect())
        .unwrap_or_default()
}

/// Returns the path of `to` relative to the directory of `from`. Both must be relative to the same root. For example,
/// if `from` is `acme/v1/a`, then `acme/b` becomes `../b`, and `acme/v1/c` becomes `./c`.
pub fn relative_path(from: &str, to: &str) -> String {
    let mut from: Vec<&str> = from.split('/').collect();
    from.pop();
    let to: Vec<&str> = to.split('/').collect();
    let shared = from.iter().zip(&to[..to.len() - 1]).take_while(|(from, to)| from == to).count();
    let levels_up = from.len() - shared;
    let prefix = if levels_up == 0 { "./".to_owned() } else { "../".repeat(levels_up) };
    prefix + &to[shared..].join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_changes_keep_acronyms_and_digits_together() {
        for (name, snake_name, camel_name) in [
            ("SetLanguage", "set_language", "setLanguage"),
            ("GetHTTPStatus2", "get_http_status2", "getHttpStatus2"),
            ("add", "add", "add"),
            ("get_state", "get_state", "getState"),
            ("A", "a", "a"),
            ("V2Add", "v2_add", "v2Add"),
        ] {
            assert_eq!(snake(name), snake_name);
            assert_eq!(camel(name), camel_name);
        }
        assert_eq!(proto_camel("foo_bar_2x"), "fooBar2x");
        assert_eq!(proto_camel("FooBar"), "FooBar");
    }

    #[test]
    fn relative_paths_climb_to_the_shared_folder() {
        assert_eq!(relative_path("acme/v1/a", "acme/v1/c"), "./c");
        assert_eq!(relative_path("acme/v1/a", "acme/b"), "../b");
        assert_eq!(relative_path("a", "google/protobuf/any"), "./google/protobuf/any");
        assert_eq!(relative_path("x/y/a", "b"), "../../b");
    }
}
