package errorchain

import (
	"bufio"
	"bytes"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
)

const symbolBytesMax = 1 << 10

// programTypes returns the names of the program's error types, or nil if the executable cannot be read. Reflection
// cannot list types, but even a stripped executable has the name of each method Error, for stack traces.
var programTypes = sync.OnceValue(func() map[string]bool {
	path, _ := os.Executable() // Open then fails
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	names, receiver := map[string]bool{}, strings.NewReplacer("(*", "", ")", "", "%2e", ".")
	scanner := bufio.NewScanner(file)
	scanner.Buffer(make([]byte, bufio.MaxScanTokenSize), bufio.MaxScanTokenSize)
	for scanner.Split(splitReceivers); scanner.Scan(); {
		names[receiver.Replace(scanner.Text())] = true
	}
	if scanner.Err() != nil {
		return nil
	}
	return names
})

func splitReceivers(data []byte, _ bool) (advance int, receiver []byte, _ error) {
	const method = ".Error\x00"
	before, _, found := bytes.Cut(data, []byte(method))
	if !found {
		return max(0, len(data)-symbolBytesMax), nil, nil
	}
	return len(before) + len(method), before[bytes.LastIndexByte(before, 0)+1:], nil
}

func isListed(typeName string) bool { return programTypes()[strings.TrimPrefix(typeName, "*")] }

// isOwn is false for the error of another application's child, whose types this program need not have.
func (s stored) isOwn() bool { return slices.Contains(s.tree.Workflows, s.link().Workflow) }

// checkRenamedType follows a search that has found nothing. It warns if the program has lost a type of the chain that
// resembles the target. Without that loss, a handler that asks for another type is not a sign of a deploy.
func (s stored) checkRenamedType(resembles func(link) bool) {
	for _, inner := range s.chain(nil) {
		if l := inner.link(); l.Listed && inner.isOwn() && resembles(l) && programTypes() != nil && !isListed(l.Type) {
			s.tree.Warn(fmt.Sprintf("a stored error has the type %s, which this program no longer has, so its handler may take another "+
				"path; if you have renamed or moved the type, keep the old one and check for it too", l.Type))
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

// checkRenamedField warns if a stored value has no field, and a field is new. Either alone is a compatible change.
func (s stored) checkRenamedField(value reflect.Value) {
	l := s.link()
	if removed, added := l.compareFields(value); s.isOwn() && !l.Incomplete && len(removed) > 0 && len(added) > 0 {
		s.tree.Warn(fmt.Sprintf("the stored %s has the field %q, which its type no longer has, and lacks the field %q; if you have "+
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
