package sourcecheck

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"callboard.invalid/callboard/internal/branches"
)

const (
	receiverIndex = -1
	// callDepthMax is how many nested calls are searched for an assignment.
	callDepthMax = 2
)

// writesThrough matches the functions that write to the pointers that they receive.
var writesThrough = regexp.MustCompile(`^(Unmarshal|Decode|Scan|Sscan|Fscan|Fprint|Read|Get|Select|Find|First|Load|Store|Add)`)

// decodes matches those among them whose pointer arguments are never services.
var decodes = regexp.MustCompile(`^(Unmarshal|Decode|Scan)$`)

// writesToFirst matches the functions that write to their first argument.
var writesToFirst = regexp.MustCompile(`^(Copy|Fprint|Write|Execute|NewEncoder|NewWriter|Push|Pop|Init|Fix)`)

// changesHolder matches the methods that change a value of a [holderType].
var changesHolder = regexp.MustCompile(`^(Add|Store|Swap|CompareAnd|LoadOr|LoadAnd|Del|Write|Reset|Set|Sub|Mul|Div|Quo|Push|Remove|ReadFrom)`)

// findLostAssignment describes a variable that the step of an operation assigns and that other code reads, if there is one.
func findLostAssignment(f *function, operation *ast.CallExpr) string {
	for _, argument := range operation.Args {
		if method, ok := argument.(*ast.SelectorExpr); ok && f.isStepMethod(method) {
			if message := findLostReceiver(f, method); message != "" {
				return message
			}
		}
		if factory, ok := argument.(*ast.CallExpr); ok && returnsStep(f, factory) {
			for _, target := range targetsOf(f.program, factory, 0) {
				if variable := f.owner(target); variable != nil && isLost(f, variable, factory, nil) {
					return describeLoss(f, variable, target)
				}
			}
		}
	}
	return findLossIn(f, stepsOf(f, operation))
}

// returnsStep reports whether a call creates the body of a step.
func returnsStep(f *function, call *ast.CallExpr) bool {
	body, ok := underlying(f.info.TypeOf(call)).(*types.Signature)
	return ok && body.Params().Len() > 0 && pointsTo(body.Params().At(0).Type(), "StepContext")
}

func findLostReceiver(f *function, method *ast.SelectorExpr) string {
	variable := f.owner(method.X)
	if variable == nil || !changes(f.program, f.declared(method.Sel), receiverIndex, 0) || !isLost(f, variable, method, nil) {
		return ""
	}
	return describeLoss(f, variable, method)
}

// findIndirectLosses checks the steps that reach their operation through a table or a local helper.
func findIndirectLosses(f *function, operations []*ast.CallExpr) []Finding {
	direct := map[*ast.FuncLit]bool{}
	for _, operation := range operations {
		for _, step := range stepsOf(f, operation) {
			direct[step] = true
		}
	}
	var indirect []*ast.FuncLit
	for node := range ast.Preorder(f.node) {
		if literal, ok := node.(*ast.FuncLit); ok && f.steps[literal] && !direct[literal] {
			indirect = append(indirect, literal)
		}
	}
	message := findLossIn(f, indirect)
	for _, method := range f.methods {
		message = cmp.Or(message, findLostReceiver(f, method))
	}
	if message != "" {
		return []Finding{{branches.ArgumentsChanged, message}}
	}
	return nil
}

func findLossIn(f *function, steps []*ast.FuncLit) string {
	for _, step := range steps {
		code := withCallees(f, step)
		for _, body := range code {
			for node := range ast.Preorder(body) {
				for _, target := range append(targetsOf(f.program, node, 0), changedHolders(f, node)...) {
					if variable := changedBy(f, target, code); variable != nil && isLost(f, variable, target, code) {
						return describeLoss(f, variable, target)
					}
				}
			}
		}
	}
	return ""
}

// changedBy returns the variable of a target, or the one from which the step has taken that pointer.
func changedBy(f *function, target ast.Expr, code []*ast.FuncLit) *types.Var {
	variable := f.owner(target)
	isLocal := func(body *ast.FuncLit) bool { return contains(body, variable.Pos()) }
	for variable != nil && f.variable(target) == nil && f.sources[variable] != nil && slices.ContainsFunc(code, isLocal) {
		variable = f.owner(f.sources[variable])
	}
	return variable
}

func changedHolders(f *function, node ast.Node) []ast.Expr {
	if send, ok := node.(*ast.SendStmt); ok && hasData(f.info.TypeOf(send.Value)) {
		return []ast.Expr{&ast.StarExpr{Star: send.Pos(), X: send.Chan}}
	}
	if name, ok := node.(*ast.Ident); ok && f.streams[f.variable(name)] {
		return []ast.Expr{name}
	}
	if call, ok := node.(*ast.CallExpr); ok && len(call.Args) > 0 {
		importPath, name := f.callee(call)
		if writesToFirst.MatchString(name) && (f.holders[f.owner(call.Args[0])] || importPath == "container/heap") {
			return []ast.Expr{&ast.StarExpr{Star: call.Args[0].Pos(), X: call.Args[0]}}
		}
	}
	method, ok := node.(*ast.SelectorExpr)
	if !ok {
		return nil
	}
	variable := f.variable(method.X)
	if f.holders[variable] && changesHolder.MatchString(method.Sel.Name) {
		return []ast.Expr{method}
	}
	changesReceiver := func(callee *types.Func) bool { return changes(f.program, callee, receiverIndex, 0) }
	if f.literals[f.owner(method.X)] && slices.ContainsFunc(f.implementations(f.declared(method.Sel)), changesReceiver) {
		return []ast.Expr{method}
	}
	// The function has put one of its own objects into an interface.
	if source := f.sources[variable]; source != nil && types.IsInterface(variable.Type()) {
		concrete, _, _ := types.LookupFieldOrMethod(f.info.TypeOf(source), true, variable.Pkg(), method.Sel.Name)
		if callee, ok := concrete.(*types.Func); ok && changes(f.program, callee.Origin(), receiverIndex, 0) {
			return []ast.Expr{method}
		}
	}
	return nil
}

// hasData is false for the empty struct of a semaphore.
func hasData(t types.Type) bool {
	fields, isStruct := underlying(t).(*types.Struct)
	return !isStruct || fields.NumFields() > 0
}

func describeLoss(f *function, variable *types.Var, target ast.Expr) string {
	return fmt.Sprintf("a step assigns the variable %q at %s, which a replay does not repeat; return the value from the step",
		variable.Name(), f.describe(target.Pos()))
}

// stepsOf returns the bodies that an operation receives. Those of its branches belong to other operations.
func stepsOf(f *function, operation *ast.CallExpr) (steps []*ast.FuncLit) {
	ast.Inspect(operation, func(node ast.Node) bool {
		literal, isLiteral := node.(*ast.FuncLit)
		if !isLiteral {
			literal = f.closures[f.variable(node)]
		}
		if f.steps[literal] {
			steps = append(steps, literal)
		}
		return !isLiteral
	})
	return steps
}

// withCallees returns a body, and the local functions that it uses.
func withCallees(f *function, body *ast.FuncLit) []*ast.FuncLit {
	code := []*ast.FuncLit{body}
	for i := 0; i < len(code); i++ {
		for _, variable := range f.variablesIn(code[i]) {
			if callee := f.closures[variable]; callee != nil && !slices.Contains(code, callee) {
				code = append(code, callee)
			}
		}
	}
	return code
}

// targetsOf returns the expressions that a statement or a call changes. depth counts the calls that lead to it.
func targetsOf(p *program, node ast.Node, depth int) (targets []ast.Expr) {
	for _, it := range assignmentsOf(node) {
		targets = append(targets, it.target)
	}
	call, ok := node.(*ast.CallExpr)
	if !ok {
		return targets
	}
	callees := p.implementations(p.target(call))
	for _, callee := range callees {
		// The value behind an interface is usually a service.
		if method, ok := call.Fun.(*ast.SelectorExpr); ok && callee == p.target(call) && changes(p, callee, receiverIndex, depth) {
			targets = append(targets, method)
		}
		for i, argument := range call.Args {
			if changes(p, callee, i, depth) {
				targets = append(targets, &ast.StarExpr{Star: argument.Pos(), X: argument})
			}
		}
	}
	if len(callees) > 0 {
		return targets
	}
	importPath, name := p.callee(call)
	isBuiltIn := importPath == "" && slices.Contains([]string{"delete", "clear", "copy"}, types.ExprString(call.Fun))
	sorts := importPath == "sort" || importPath == "slices" && strings.HasPrefix(name, "Sort") && !strings.HasPrefix(name, "Sorted")
	for i, argument := range call.Args {
		address, _ := argument.(*ast.UnaryExpr)
		if i == 0 && (isBuiltIn || sorts) || address != nil && address.Op == token.AND && writesThrough.MatchString(name) {
			targets = append(targets, argument)
		} else if _, isPointer := underlying(p.info.TypeOf(argument)).(*types.Pointer); isPointer && decodes.MatchString(name) {
			targets = append(targets, &ast.StarExpr{Star: argument.Pos(), X: argument})
		}
	}
	return targets
}

// changes reports whether one of the program's functions writes through its receiver or a parameter.
func changes(p *program, callee *types.Func, index int, depth int) bool {
	declaration := p.declarations[callee]
	if declaration == nil || depth >= callDepthMax || index >= callee.Signature().Params().Len() {
		return false
	}
	parameter := callee.Signature().Recv()
	if index != receiverIndex {
		parameter = callee.Signature().Params().At(index)
	}
	if parameter == nil || !isReference(parameter.Type()) {
		return false
	}
	for node := range ast.Preorder(declaration.Body) {
		for _, target := range targetsOf(p, node, depth+1) {
			if p.owner(target) == parameter && p.variable(target) == nil && !p.isIgnored(target.Pos()) {
				return true
			}
		}
	}
	return false
}

func isInterfaceMethod(f *function, e ast.Expr) bool {
	method, ok := e.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	_, isInterface := underlying(f.info.TypeOf(method.X)).(*types.Interface)
	return isInterface
}

func isReference(t types.Type) bool {
	switch underlying(t).(type) {
	case *types.Pointer, *types.Map, *types.Slice, *types.Chan:
		return true
	}
	return false
}

// isLost reports whether the function could miss a change that the code of a step makes.
func isLost(f *function, variable *types.Var, target ast.Expr, code []*ast.FuncLit) bool {
	isInside := func(position token.Pos) bool {
		return contains(target, position) || slices.ContainsFunc(code, func(body *ast.FuncLit) bool { return contains(body, position) })
	}
	if f.isIgnored(target.Pos()) || f.aliases[variable] && f.variable(target) == nil {
		return false
	}
	// A step often uses the function's err as a temporary variable.
	if !f.owns(variable) || isInside(variable.Pos()) || isError(variable) {
		return false
	}
	if f.literals[variable] && f.variable(target) == nil && isInterfaceMethod(f, target) {
		return true
	}
	if f.isParameter(variable) && (f.variable(target) == nil || variable.Kind() == types.ResultVar) {
		return true
	}
	isUsed := func(variable *types.Var, after token.Pos) bool {
		for node := range ast.Preorder(f.node) {
			if name, ok := node.(*ast.Ident); ok && f.info.Uses[name] == variable && name.Pos() >= after && !isInside(name.Pos()) {
				return true
			}
		}
		return false
	}
	// A write through a pointer also changes the value from which that pointer was taken.
	for source := f.sources[variable]; source != nil && f.variable(target) == nil; source = f.sources[f.owner(source)] {
		if isUsed(f.owner(source), source.End()) {
			return true
		}
	}
	return isUsed(variable, token.NoPos)
}
