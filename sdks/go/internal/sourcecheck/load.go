package sourcecheck

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

const (
	sdkPath = "callboard.invalid/callboard"
	// sourceBytesMax bounds the delay of a host's first execution. Further files are not checked.
	sourceBytesMax = 32 << 20
)

var (
	moduleLine   = regexp.MustCompile(`(?m)^\s*module\s+"?([^\s"]+)`)
	majorVersion = regexp.MustCompile(`[/.]v\d+$`)
)

// loader checks the types of one module and of the SDK. It replaces all other packages by empty ones, because reading
// them needs the go command. Their values then have unknown types, and the resulting errors are ignored.
type loader struct {
	program         *program
	modulePath      string
	moduleDirectory string
	packages        map[string]*types.Package
}

func load(root Root) *program {
	l := &loader{program: newProgram(), packages: map[string]*types.Package{}}
	l.modulePath, l.moduleDirectory = findModule(root.directory)
	found, _ := build.ImportDir(root.directory, 0) // after an error, it lists the files that it has read
	names := slices.Concat(found.GoFiles, found.CgoFiles)
	if root.hasTests {
		names = append(names, found.TestGoFiles...)
		l.check("external tests", root.directory, found.XTestGoFiles)
	}
	l.check("root", root.directory, names)
	return l.program
}

func findModule(directory string) (modulePath, moduleDirectory string) {
	for ; directory != filepath.Dir(directory); directory = filepath.Dir(directory) {
		text, _ := os.ReadFile(filepath.Join(directory, "go.mod"))
		if match := moduleLine.FindSubmatch(text); match != nil {
			return string(match[1]), directory
		}
	}
	return "", ""
}

// Import implements [types.Importer].
func (l *loader) Import(importPath string) (*types.Package, error) {
	if l.packages[importPath] == nil {
		empty := types.NewPackage(importPath, path.Base(majorVersion.ReplaceAllString(importPath, "")))
		empty.MarkComplete()
		l.packages[importPath] = empty // also ends a cycle of imports
		if directory := l.directoryOf(importPath); directory != "" {
			found, _ := build.ImportDir(directory, 0)
			l.packages[importPath] = l.check(importPath, directory, slices.Concat(found.GoFiles, found.CgoFiles))
		}
	}
	return l.packages[importPath], nil
}

func (l *loader) directoryOf(importPath string) string {
	if importPath == sdkPath {
		_, file, _, _ := runtime.Caller(0)
		return filepath.Join(file, "..", "..", "..")
	}
	rest, isInside := strings.CutPrefix(importPath+"/", l.modulePath+"/")
	if !isInside || strings.HasPrefix(importPath, sdkPath+"/") {
		return ""
	}
	return filepath.Join(l.moduleDirectory, rest)
}

func (l *loader) check(importPath, directory string, names []string) *types.Package {
	p := l.program
	var files []*ast.File
	for _, name := range names {
		if p.positions.Base() > sourceBytesMax {
			break
		}
		if file, err := parser.ParseFile(p.positions, filepath.Join(directory, name), nil, parser.ParseComments|parser.SkipObjectResolution); err == nil {
			files = append(files, file)
		}
	}
	usesSDK := slices.ContainsFunc(files, importsSDK)
	config := types.Config{Importer: l, IgnoreFuncBodies: !usesSDK, FakeImportC: true, Error: func(error) {}}
	checked, _ := config.Check(importPath, p.positions, files, p.info)
	if usesSDK {
		p.add(files)
	}
	return checked
}

func importsSDK(file *ast.File) bool {
	return slices.ContainsFunc(file.Imports, func(spec *ast.ImportSpec) bool { return spec.Path.Value == `"`+sdkPath+`"` })
}

func newProgram() *program {
	info := &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{},
	}
	return &program{
		positions: token.NewFileSet(), info: info, usedInSteps: map[*types.Var]bool{}, declarations: map[types.Object]*ast.FuncDecl{},
		ignored: map[place]bool{}, generators: map[*types.Var]string{}, counters: map[*types.Var]bool{},
	}
}
