package errorchain

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// checkRenamedType follows a search for target that has found nothing. It reports each type of the chain that resembles it.
func (s stored) checkRenamedType(target reflect.Type, resembles func(link) bool) {
	for _, inner := range s.chain(nil) {
		if l := inner.link(); !l.IsOuter && !l.isFrom("errors", "fmt") && l.Type != typeName(target) && resembles(l) {
			s.tree.Unmatched(fmt.Sprintf("a stored error has the type %s, but the function now checks for %v; if you have renamed or "+
				"moved the type, keep the old one and check for it too", l.Type, target))
		}
	}
}

// checkChangedSentinel follows an errors.Is that has found nothing. It reports an innermost error that has only the type or
// only the text of target. Callers can read the message, so it omits the stored text.
func (s stored) checkChangedSentinel(target error) {
	kind := typeName(reflect.TypeOf(target))
	if slices.Contains(sentinels, target) || target == s.tree.Unrelated || kind == typeName(reflect.TypeOf(s.tree.Outer)) {
		return
	}
	for _, inner := range s.chain(nil) {
		l := inner.link()
		isOwn := !l.IsOuter && len(l.Wraps) == 0 && !slices.ContainsFunc(sentinels, l.describes)
		if isOwn && (l.Type == kind || l.Text == textOf(target) && l.isFrom("errors", "fmt")) {
			s.tree.Unmatched(fmt.Sprintf("a stored error does not match %T(%q), for which the function now checks; if you have changed "+
				"the text or the type of that error, keep the old one and check for it first", target, textOf(target)))
		}
	}
}

// resembles reports whether t has the stored type's package, its name or its fields.
func (l link) resembles(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	removed, added := l.compareFields(reflect.New(t))
	return t.Kind() != reflect.Interface && (l.isFrom(t.PkgPath()) || strings.HasSuffix(l.Type, "."+t.Name()) || len(removed)+len(added) == 0)
}

// checkRenamedField reports a stored value that has no field, if a field is new. Either alone is a compatible change.
func (s stored) checkRenamedField(value reflect.Value) {
	l := s.link()
	if removed, added := l.compareFields(value); !l.Incomplete && len(removed) > 0 && len(added) > 0 {
		s.tree.Unmatched(fmt.Sprintf("the stored %s has the field %q, which its type no longer has, and lacks the field %q; if you have "+
			"renamed the field, keep the old one and read it too", l.Type, removed[0], added[0]))
	}
}

// compareFields returns the stored fields that have a value but are not in err, and the fields that only err has.
func (l link) compareFields(err reflect.Value) (removed, added []string) {
	stored := slices.AppendSeq(slices.Collect(maps.Keys(l.Fields)), maps.Keys(l.Causes))
	removed = slices.Sorted(slices.Values(stored))
	for name := range fieldsOf(err) {
		if at := slices.Index(removed, name); at >= 0 {
			removed = slices.Delete(removed, at, at+1)
		} else if !slices.Contains(l.Zero, name) && !slices.Contains(l.Changed, name) {
			added = append(added, name)
		}
	}
	return removed, added
}
