//! Tracks the symbols that an output file imports, and their local names.
//!
//! A back end prints the body first, requesting each symbol where it is used. It then prints the import lines from
//! [`Imports::modules`] above the body, in the syntax of its language.

use std::collections::{BTreeMap, BTreeSet};

/// The imports of one output file.
#[derive(Debug, Clone, Default)]
pub struct Imports {
    taken: BTreeSet<String>,
    modules: BTreeMap<String, BTreeMap<String, Local>>,
}

#[derive(Debug, Clone)]
struct Local {
    name: String,
    type_only: bool,
}

/// One imported symbol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Imported<'a> {
    /// The symbol's name in the module that exports it.
    pub symbol: &'a str,
    /// The symbol's name in this file. Differs from `symbol` only if that name was taken.
    pub local: &'a str,
    /// True if the symbol is used only as a type.
    pub type_only: bool,
}

impl Imports {
    /// Creates an empty set of imports.
    pub fn new() -> Self {
        Imports::default()
    }

    /// Prevents imports from using `name`, because the file or the language already declares it. Reserve all such names
    /// before the first import.
    pub fn reserve(&mut self, name: impl Into<String>) {
        self.taken.insert(name.into());
    }

    /// Imports `symbol` from `module` and returns its local name. If the name is taken, appends `separator` and a
    /// number, as in `symbol$1` or `symbol$2`.
    pub fn value(&mut self, module: &str, symbol: &str, separator: &str) -> String {
        self.add(module, symbol, separator, false)
    }

    /// Like [`Imports::value`], for a symbol that is used only as a type. A symbol that is imported both ways is
    /// imported as a value.
    pub fn type_only(&mut self, module: &str, symbol: &str, separator: &str) -> String {
        self.add(module, symbol, separator, true)
    }

    fn add(&mut self, module: &str, symbol: &str, separator: &str, type_only: bool) -> String {
        let symbols = self.modules.entry(module.to_owned()).or_default();
        if let Some(local) = symbols.get_mut(symbol) {
            local.type_only &= type_only;
            return local.name.clone();
        }
        let mut name = symbol.to_owned();
        let mut number = 0;
        while !self.taken.insert(name.clone()) {
            number += 1;
            name = format!("{symbol}{separator}{number}");
        }
        symbols.insert(symbol.to_owned(), Local { name: name.clone(), type_only });
        name
    }

    /// Returns the modules and their symbols, both sorted by name.
    pub fn modules(&self) -> impl Iterator<Item = (&str, Vec<Imported<'_>>)> {
        self.modules.iter().map(|(module, symbols)| {
            let symbols = symbols.iter().map(|(symbol, local)| Imported {
                symbol,
                local: &local.name,
                type_only: local.type_only,
            });
            (module.as_str(), symbols.collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_name_gets_an_alias_and_keeps_it() {
        let mut imports = Imports::new();
        imports.reserve("Part");
        assert_eq!(imports.type_only("./a", "Part", "$"), "Part$1");
        assert_eq!(imports.value("./b", "Part", "$"), "Part$2");
        assert_eq!(imports.value("./a", "Part", "$"), "Part$1");
        assert_eq!(imports.type_only("./a", "Whole", "$"), "Whole");
        let modules: Vec<_> = imports.modules().collect();
        assert_eq!(modules[0].0, "./a");
        assert_eq!(
            modules[0].1,
            [
                Imported { symbol: "Part", local: "Part$1", type_only: false },
                Imported { symbol: "Whole", local: "Whole", type_only: true },
            ]
        );
    }
}
