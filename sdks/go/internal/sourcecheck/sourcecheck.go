// Package sourcecheck reads the source of workflow functions, and finds operations that a replay may not repeat. Go
// cannot inspect a closure at run time, so this is the only way to see what a step captures. A program without its
// source, as in most containers, has no findings.
package sourcecheck

import (
	"go/ast"
	"maps"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
)

// stackDepthMax is how many callers of an operation are searched for a finding.
const stackDepthMax = 64

// Finding is the warning of one operation.
type Finding struct {
	Reason  string
	Message string
}

// place is the line of a call, as a stack trace has it.
type place struct {
	file string
	line int
}

// Findings has the findings of a program by the place of their call.
type Findings map[place][]Finding

// OnStack returns the findings of the calls that the current goroutine is making.
func (f Findings) OnStack() (found []Finding) {
	if len(f) == 0 {
		return nil
	}
	for _, frame := range callers(stackDepthMax) {
		found = append(found, f[place{frame.File, frame.Line}]...)
	}
	return found
}

func callers(depth int) (all []runtime.Frame) {
	counters := make([]uintptr, depth)
	frames := runtime.CallersFrames(counters[:runtime.Callers(3, counters)])
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		all = append(all, frame)
	}
	return all
}

// Root is a package at which the search for workflow functions begins.
type Root struct {
	directory string
	hasTests  bool
}

// RootsOf returns the packages of a workflow function, and of the code that defines it. Generated code defines a
// workflow for its own caller, so that caller counts too.
func RootsOf(function any) (roots []Root) {
	entry := reflect.ValueOf(function).Pointer()
	own, _ := runtime.CallersFrames([]uintptr{entry + 1}).Next()
	for _, frame := range append(callers(3)[1:], own) {
		isRuntime := strings.HasPrefix(frame.Function, "runtime.") || strings.HasPrefix(frame.Function, "testing.")
		if filepath.IsAbs(frame.File) && !isRuntime {
			roots = append(roots, Root{filepath.Dir(frame.File), strings.HasSuffix(frame.File, "_test.go")})
		}
	}
	return roots
}

// HasSource reports whether the source of these packages is on this machine.
func HasSource(roots []Root) bool {
	return slices.ContainsFunc(roots, func(root Root) bool {
		files, _ := filepath.Glob(filepath.Join(root.directory, "*.go"))
		return len(files) > 0
	})
}

// checked has a function for each root, because tests start many hosts.
var checked sync.Map

// Check returns the findings in these packages, and in the packages of the same module that they import.
func Check(roots []Root) Findings {
	all := Findings{}
	for _, root := range roots {
		once, _ := checked.LoadOrStore(root, sync.OnceValue(func() Findings { return checkRoot(root) }))
		maps.Copy(all, once.(func() Findings)())
	}
	return all
}

func checkRoot(root Root) (findings Findings) {
	// The source is incomplete, and may be half edited. A failure of the type checker must not stop the host.
	defer func() { _ = recover() }()
	findings = Findings{}
	p := load(root)
	helpers := helperResults{}
	for _, file := range p.files {
		ast.Inspect(file, func(node ast.Node) bool {
			f := p.workflowFunction(node)
			if f != nil {
				f.check(findings, helpers)
			}
			return f == nil
		})
	}
	return findings
}
