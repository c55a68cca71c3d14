package sourcecheck

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"

	"callboard.invalid/callboard/internal/branches"
)

// holderType matches the type or the creation of a value that only holds data. The loader does not know these types.
var holderType = regexp.MustCompile(`^(&|new\(|make\()?(atomic\.[A-Z]\w+|sync\.Map|strings\.Builder|bytes\.(New)?Buffer\w*|` +
	`url\.Values|http\.Header|big\.(New)?(Int|Float|Rat)|list\.(List|New))([{\[(),]|$)`)

// streamType matches the creation of a value that each use advances.
var streamType = regexp.MustCompile(`^(\w+\.New(Reader|Scanner|Decoder)|rand\.New|(md5|sha\d+|crc32|fnv)\.New\w*)\(`)

// function is an outermost function that receives a workflow's handle. A replay creates its variables again.
type function struct {
	*program
	node     ast.Node
	receiver *ast.FieldList // if it belongs to this execution, and not to the whole host
	header   *ast.FuncType
	closures map[*types.Var]*ast.FuncLit
	steps    map[*ast.FuncLit]bool   // the bodies of steps and compensations
	aliases  map[*types.Var]bool     // the variables that refer to an object of the host, such as a service
	sources  map[*types.Var]ast.Expr // for a pointer, a slice or a map, the expression from which it was taken
	holders  map[*types.Var]bool     // the variables of the library types that only hold data
	streams  map[*types.Var]bool     // the variables of readers, generators and hashes
	literals map[*types.Var]bool     // the variables that hold the function's own new objects, or one of them
	methods  []*ast.SelectorExpr     // the method values in tables that are probably the bodies of steps
	inMaps   []*ast.FuncLit          // stored in a map, like the branches of a race
}

// workflowFunction returns nil for any other node.
func (p *program) workflowFunction(node ast.Node) *function {
	f := &function{program: p, node: node}
	switch node := node.(type) {
	case *ast.FuncLit:
		f.header = node.Type
	case *ast.FuncDecl:
		f.header = node.Type
		if node.Recv.NumFields() == 1 && holdsHandle(p.info.TypeOf(node.Recv.List[0].Type)) {
			f.receiver = node.Recv
		}
	default:
		return nil
	}
	isHandle := func(it *ast.Field) bool { return holdsHandle(p.info.TypeOf(it.Type)) }
	if f.receiver == nil && !slices.ContainsFunc(f.header.Params.List, isHandle) {
		return nil
	}
	f.findClosures()
	return f
}

func (f *function) findClosures() {
	f.closures = map[*types.Var]*ast.FuncLit{}
	f.aliases = map[*types.Var]bool{}
	f.steps = map[*ast.FuncLit]bool{}
	f.sources = map[*types.Var]ast.Expr{}
	f.holders = map[*types.Var]bool{}
	f.streams = map[*types.Var]bool{}
	f.literals = map[*types.Var]bool{}
	for node := range ast.Preorder(f.node) {
		for _, it := range assignmentsOf(node) {
			f.addOrigin(it.target, it.value)
			literal, isLiteral := it.value.(*ast.FuncLit)
			if variable := f.variable(it.target); isLiteral && variable != nil {
				f.closures[variable] = literal
			} else if element, ok := it.target.(*ast.IndexExpr); isLiteral && ok && f.isMap(element.X) {
				f.inMaps = append(f.inMaps, literal)
			}
		}
		switch node := node.(type) {
		case *ast.RangeStmt:
			f.addOrigin(node.Value, node.X)
		case *ast.ValueSpec:
			for _, name := range node.Names {
				f.addOrigin(name, node.Type)
			}
		case *ast.FuncLit:
			f.steps[node] = f.steps[node] || f.takes(node.Type, "StepContext")
		case *ast.CallExpr:
			for _, body := range f.wrappedBodies(node, f.closures[f.variable(node.Fun)]) {
				f.steps[body] = true
			}
			if types.ExprString(node.Fun) == "append" {
				f.addTable(node.Args)
			}
		case *ast.CompositeLit:
			f.addTable(node.Elts)
		}
	}
}

// addTable records the functions in a slice, a map or a struct that are probably the bodies of steps.
func (f *function) addTable(elements []ast.Expr) {
	for _, element := range elements {
		if entry, ok := element.(*ast.KeyValueExpr); ok {
			element = entry.Value
		}
		if literal, ok := element.(*ast.FuncLit); ok && f.mayRunInStep(literal) {
			f.steps[literal] = true
		} else if method, ok := element.(*ast.SelectorExpr); ok && (f.isStepMethod(method) || f.mayRunInStep(method)) {
			f.methods = append(f.methods, method)
		}
	}
}

// addOrigin records the value or the type from which a variable comes.
func (f *function) addOrigin(target, origin ast.Expr) {
	variable := f.variable(target)
	if variable == nil || origin == nil {
		return
	}
	f.holders[variable] = f.holders[variable] || holderType.MatchString(types.ExprString(origin))
	f.streams[variable] = f.streams[variable] || streamType.MatchString(types.ExprString(origin))
	f.literals[variable] = f.literals[variable] || f.literals[f.owner(origin)] || f.listsOwnObjects(origin)
	isLocalObject := types.IsInterface(variable.Type()) && isReference(f.info.TypeOf(origin))
	if source := f.owner(origin); source != nil && (isReference(variable.Type()) || isLocalObject) {
		f.aliases[variable] = !f.owns(source) || f.aliases[source]
		if source.Pos() < variable.Pos() {
			f.sources[variable] = origin
		}
	}
}

// listsOwnObjects reports whether an expression is a collection with an object that the function has created.
func (f *function) listsOwnObjects(e ast.Expr) bool {
	list, ok := e.(*ast.CompositeLit)
	return ok && slices.ContainsFunc(list.Elts, func(element ast.Expr) bool {
		owner := f.owner(element)
		return owner != nil && f.owns(owner) && !f.aliases[owner] && isReference(f.info.TypeOf(element))
	})
}

// isParameter reports whether the function's caller can see a variable.
func (f *function) isParameter(variable *types.Var) bool {
	return contains(f.header, variable.Pos()) && variable.Kind() != types.RecvVar || f.receiver != nil && contains(f.receiver, variable.Pos())
}

// owns reports whether a replay creates a variable again.
func (f *function) owns(variable *types.Var) bool {
	return f.isParameter(variable) || contains(f.node, variable.Pos()) && variable.Kind() != types.RecvVar
}

// inspect visits the code that runs in a replay.
func (f *function) inspect(visit func(ast.Node)) {
	ast.Inspect(f.node, func(node ast.Node) bool {
		if literal, ok := node.(*ast.FuncLit); node == nil || ok && f.steps[literal] {
			return false
		}
		visit(node)
		return true
	})
}

func (f *function) check(findings Findings, helpers helperResults) {
	unstable := traceUnstable(f, helpers)
	var operations []*ast.CallExpr
	f.inspect(func(node ast.Node) {
		if call, ok := node.(*ast.CallExpr); ok && f.isOperation(call) {
			operations = append(operations, call)
		}
	})
	// These belong to no single operation, so each operation reports them.
	shared := slices.Concat(findIndirectLosses(f, operations), unstable.checkDecisions(), checkOutcomes(f), findEffects(f), findReusedVariables(f))
	for _, call := range operations {
		if f.isIgnored(call.Lparen) {
			continue
		}
		at := f.place(call.Lparen)
		if message := findLostAssignment(f, call); message != "" {
			findings[at] = append(findings[at], Finding{branches.ArgumentsChanged, message})
		}
		if finding, found := unstable.check(call); found {
			findings[at] = append(findings[at], finding)
		}
		if finding, found := findSkippedCleanup(f, call); found {
			findings[at] = append(findings[at], finding)
		}
		findings[at] = append(findings[at], shared...)
	}
}

// assignment is one target of a statement or a declaration. All targets of a call with several results have that call.
type assignment struct {
	target ast.Expr
	value  ast.Expr
}

func assignmentsOf(node ast.Node) (all []assignment) {
	var targets []ast.Expr
	var values []ast.Expr
	switch node := node.(type) {
	case *ast.AssignStmt:
		targets, values = node.Lhs, node.Rhs
	case *ast.IncDecStmt:
		return []assignment{{node.X, node.X}}
	case *ast.ValueSpec:
		values = node.Values
		for _, name := range node.Names {
			targets = append(targets, name)
		}
	}
	for i := 0; i < len(targets) && len(values) > 0; i++ {
		all = append(all, assignment{targets[i], values[min(i, len(values)-1)]})
	}
	return all
}
