package sourcecheck

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const ignoreComment = "//callboard:ignore"

// program is the source of the packages that use the SDK, with the types that are known.
type program struct {
	positions     *token.FileSet
	info          *types.Info
	files         []*ast.File
	usedInSteps   map[*types.Var]bool   // the variables that the body of any step mentions
	calledInSteps []types.Type          // the types of the function values that the body of any step calls
	generators    map[*types.Var]string // the variables that hold a function such as time.Now, with its name
	counters      map[*types.Var]bool   // the variables with a type of sync/atomic
	declarations  map[types.Object]*ast.FuncDecl
	ignored       map[place]bool // the lines that have the ignoreComment
}

func (p *program) add(files []*ast.File) {
	p.files = append(p.files, files...)
	for _, file := range files {
		for _, group := range file.Comments {
			for _, comment := range group.List {
				if strings.HasPrefix(strings.Replace(comment.Text, "// ", "//", 1), ignoreComment) {
					p.ignored[p.place(comment.Pos())] = true
				}
			}
		}
		for node := range ast.Preorder(file) {
			for _, it := range assignmentsOf(node) {
				if name := p.qualifiedName(it.value); generates.MatchString(name) && p.variable(it.target) != nil {
					p.generators[p.variable(it.target)] = name
				}
			}
			if spec, ok := node.(*ast.ValueSpec); ok && spec.Type != nil && strings.HasPrefix(types.ExprString(spec.Type), "atomic.") {
				for _, name := range spec.Names {
					p.counters[p.variable(name)] = true
				}
			}
			if declaration, ok := node.(*ast.FuncDecl); ok && declaration.Body != nil {
				p.declarations[p.info.Defs[declaration.Name]] = declaration
			}
			if literal, ok := node.(*ast.FuncLit); ok && p.takes(literal.Type, "StepContext") {
				for _, variable := range p.variablesIn(literal.Body) {
					p.usedInSteps[variable] = true
				}
				p.addCalledValues(literal.Body)
			}
		}
	}
}

func (p *program) addCalledValues(step *ast.BlockStmt) {
	for node := range ast.Preorder(step) {
		if call, ok := node.(*ast.CallExpr); ok && p.info.Types[call.Fun].IsValue() && p.target(call) == nil {
			if source := p.owner(call.Fun); source != nil && !contains(step, source.Pos()) {
				p.calledInSteps = append(p.calledInSteps, underlying(p.info.TypeOf(call.Fun)))
			}
		}
	}
}

// mayRunInStep reports whether some step calls a function value of this one's type.
func (p *program) mayRunInStep(function ast.Expr) bool {
	own := p.info.TypeOf(function)
	return own != nil && slices.ContainsFunc(p.calledInSteps, func(it types.Type) bool { return types.Identical(it, own) }) &&
		!p.hasOperation(function)
}

func (p *program) hasOperation(code ast.Node) bool {
	for node := range ast.Preorder(code) {
		if call, ok := node.(*ast.CallExpr); ok && p.isOperation(call) {
			return true
		}
	}
	return false
}

// sdkFunction returns the name of the SDK's function or method that an expression calls, or an empty text.
func (p *program) sdkFunction(e ast.Expr) string {
	if call, ok := e.(*ast.CallExpr); ok {
		if target := p.target(call); target != nil && target.Pkg() != nil && target.Pkg().Path() == sdkPath {
			return target.Name()
		}
	}
	return ""
}

func (p *program) place(position token.Pos) place {
	at := p.positions.Position(position)
	return place{at.Filename, at.Line}
}

func (p *program) isIgnored(position token.Pos) bool { return p.ignored[p.place(position)] }

func (p *program) describe(position token.Pos) string {
	at := p.place(position)
	return fmt.Sprintf("%s:%d", filepath.Base(at.file), at.line)
}

// variable returns the variable that an expression names, or nil.
func (p *program) variable(node ast.Node) *types.Var {
	name, _ := node.(*ast.Ident)
	if variable, ok := p.info.ObjectOf(name).(*types.Var); ok && !variable.IsField() {
		return variable
	}
	return nil
}

func (p *program) variablesIn(root ast.Node) (variables []*types.Var) {
	for node := range ast.Preorder(root) {
		if variable := p.variable(node); variable != nil {
			variables = append(variables, variable)
		}
	}
	return variables
}

// owner returns the variable of which an expression such as *a.b[c] is a part, or nil.
func (p *program) owner(e ast.Expr) *types.Var {
	switch e := ast.Unparen(e).(type) {
	case *ast.SelectorExpr:
		return p.owner(e.X)
	case *ast.IndexExpr:
		return p.owner(e.X)
	case *ast.SliceExpr:
		return p.owner(e.X)
	case *ast.StarExpr:
		return p.owner(e.X)
	case *ast.UnaryExpr:
		return p.owner(e.X)
	default:
		return p.variable(e)
	}
}

// callee returns the name of a called function, and its package if the call names one.
func (p *program) callee(call *ast.CallExpr) (importPath, name string) {
	switch function := ast.Unparen(call.Fun).(type) {
	case *ast.Ident:
		return "", function.Name
	case *ast.SelectorExpr:
		qualifier, _ := function.X.(*ast.Ident)
		if imported, ok := p.info.Uses[qualifier].(*types.PkgName); ok {
			importPath = imported.Imported().Path()
		}
		return importPath, function.Sel.Name
	}
	return "", ""
}

// qualifiedName returns a text such as "time.Now" for a function of another package.
func (p *program) qualifiedName(function ast.Expr) string {
	importPath, name := p.callee(&ast.CallExpr{Fun: function})
	return path.Base(majorVersion.ReplaceAllString(importPath, "")) + "." + name
}

// target returns the declared function or method of a call, or nil.
func (p *program) target(call *ast.CallExpr) *types.Func {
	name, _ := call.Fun.(*ast.Ident)
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
		name = selector.Sel
	}
	return p.declared(name)
}

// implementations returns a function of the program itself, or the program's methods that an interface's method may call.
func (p *program) implementations(function *types.Func) (found []*types.Func) {
	if p.declarations[function] != nil {
		return []*types.Func{function}
	}
	if function == nil || function.Signature().Recv() == nil {
		return nil
	}
	contract, isInterface := underlying(function.Signature().Recv().Type()).(*types.Interface)
	for object := range p.declarations {
		method, _ := object.(*types.Func)
		if !isInterface || method == nil || method.Name() != function.Name() || method.Signature().Recv() == nil {
			continue
		}
		if types.Implements(types.NewPointer(pointee(method.Signature().Recv().Type())), contract) {
			found = append(found, method)
		}
	}
	return found
}

// isStepMethod reports whether an expression is a method that can be the body of a step.
func (p *program) isStepMethod(method *ast.SelectorExpr) bool {
	declaration := p.declarations[p.declared(method.Sel)]
	return declaration != nil && p.takes(declaration.Type, "StepContext")
}

func (p *program) declared(name *ast.Ident) *types.Func {
	if function, ok := p.info.Uses[name].(*types.Func); ok {
		return function.Origin()
	}
	return nil
}

// takes reports whether a function has a parameter that points to a type of the SDK.
func (p *program) takes(function *ast.FuncType, name string) bool {
	return slices.ContainsFunc(function.Params.List, func(it *ast.Field) bool { return pointsTo(p.info.TypeOf(it.Type), name) })
}

// isOperation reports whether a call uses a workflow's handle, other than to derive a handle from it.
func (p *program) isOperation(call *ast.CallExpr) bool {
	isHandle := func(e ast.Expr) bool { return holdsHandle(p.info.TypeOf(e)) }
	method, isMethod := call.Fun.(*ast.SelectorExpr)
	return !isHandle(call) && (isMethod && isHandle(method.X) || slices.ContainsFunc(call.Args, isHandle))
}

// wrappedBodies returns the function literals that a call passes to a helper, which calls them in a step.
func (p *program) wrappedBodies(call *ast.CallExpr, closure *ast.FuncLit) (bodies []*ast.FuncLit) {
	var parameters *types.Tuple
	if helper := p.target(call); helper != nil {
		parameters = helper.Signature().Params()
	} else if signature, ok := p.info.Types[closure].Type.(*types.Signature); ok {
		parameters = signature.Params()
	}
	for i, argument := range call.Args {
		if literal, ok := argument.(*ast.FuncLit); ok && i < parameters.Len() && p.usedInSteps[parameters.At(i)] {
			bodies = append(bodies, literal)
		}
	}
	return bodies
}

func (p *program) isMap(e ast.Expr) bool {
	_, isMap := underlying(p.info.TypeOf(e)).(*types.Map)
	return isMap
}

func pointsTo(t types.Type, name string) bool {
	named, ok := pointee(t).(*types.Named)
	return ok && named.Obj().Name() == name && named.Obj().Pkg() != nil && named.Obj().Pkg().Path() == sdkPath
}

func pointee(t types.Type) types.Type {
	if pointer, ok := types.Unalias(t).(*types.Pointer); ok {
		return types.Unalias(pointer.Elem())
	}
	return t
}

// holdsHandle reports whether a type is a workflow's handle, or a struct that has one.
func holdsHandle(t types.Type) bool {
	if fields, ok := underlying(pointee(t)).(*types.Struct); ok {
		for field := range fields.Fields() {
			if pointsTo(field.Type(), "Workflow") {
				return true
			}
		}
	}
	return pointsTo(t, "Workflow")
}

func underlying(t types.Type) types.Type {
	if t == nil {
		return nil
	}
	return t.Underlying()
}

func contains(node ast.Node, position token.Pos) bool {
	return node.Pos() <= position && position < node.End()
}
