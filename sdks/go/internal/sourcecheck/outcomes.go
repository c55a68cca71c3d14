package sourcecheck

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"reflect"
	"slices"
	"strings"

	"callboard.invalid/callboard/internal/branches"
)

// storesOutcome has the operations whose value and error are read back from the journal.
var storesOutcome = []string{"Step", "StepWith", "StepWithArgument", "Call"}

// helperDepthMax limits the nested helpers through which an operation's outcome is traced, which also ends a recursion.
const helperDepthMax = 4

// returnedOperation is like sdkFunction, but also looks into a helper that only returns the outcome of an operation.
func (p *program) returnedOperation(e ast.Expr, depth int) string {
	call, isCall := e.(*ast.CallExpr)
	if name := p.sdkFunction(e); name != "" || !isCall || depth == 0 {
		return name
	}
	helper := p.declarations[p.target(call)]
	if helper == nil {
		return ""
	}
	var returns []*ast.ReturnStmt
	ast.Inspect(helper.Body, func(node ast.Node) bool {
		if statement, ok := node.(*ast.ReturnStmt); ok {
			returns = append(returns, statement)
		}
		_, isLiteral := node.(*ast.FuncLit)
		return !isLiteral
	})
	// Another return statement could have the error that its caller tests for.
	if len(returns) != 1 || len(returns[0].Results) != 1 {
		return ""
	}
	return p.returnedOperation(returns[0].Results[0], depth-1)
}

// outcomes finds the tests of an operation's value or error that its stored copy cannot pass.
type outcomes struct {
	f *function
	// operations has the operation that has last assigned each variable, in the order of the source.
	operations map[*types.Var]string
	guards     map[ast.Expr]bool // the comparisons with nil after which an empty value behaves the same
	findings   []Finding
}

func checkOutcomes(f *function) []Finding {
	o := &outcomes{f: f, operations: map[*types.Var]string{}, guards: map[ast.Expr]bool{}}
	f.inspect(o.visit)
	return o.findings
}

func (o *outcomes) visit(node ast.Node) {
	for _, it := range assignmentsOf(node) {
		if variable := o.f.variable(it.target); variable != nil {
			o.operations[variable] = o.f.returnedOperation(it.value, helperDepthMax)
		} else if it.value != it.target { // the value is no longer only the stored one
			delete(o.operations, o.f.owner(it.target))
		}
	}
	switch node := node.(type) {
	case *ast.IfStmt:
		o.guards[node.Cond] = isGuard(node)
	case *ast.BinaryExpr:
		if node.Op == token.EQL || node.Op == token.NEQ {
			o.checkError(node.X, node.Y)
			o.checkError(node.Y, node.X)
			o.checkNil(node)
		}
	case *ast.SwitchStmt:
		o.checkCases(node.Tag, node.Body)
	case *ast.TypeSwitchStmt:
		for part := range ast.Preorder(node.Assign) {
			if assertion, ok := part.(*ast.TypeAssertExpr); ok {
				o.checkCases(assertion.X, node.Body)
			}
		}
	case *ast.TypeAssertExpr:
		if node.Type != nil {
			o.checkError(node.X, node.Type)
		}
	case *ast.CallExpr:
		if importPath, name := o.f.callee(node); importPath == "os" && strings.HasPrefix(name, "Is") && len(node.Args) == 1 {
			o.checkError(node.Args[0], node.Fun)
		}
	}
}

func (o *outcomes) isStored(variable *types.Var) bool {
	return variable != nil && slices.Contains(storesOutcome, o.operations[variable])
}

func (o *outcomes) checkCases(tested ast.Expr, body *ast.BlockStmt) {
	for _, clause := range body.List {
		for _, other := range clause.(*ast.CaseClause).List {
			o.checkError(tested, other)
		}
	}
}

// checkError reports a direct comparison of an operation's error with another error or type.
func (o *outcomes) checkError(tested, other ast.Expr) {
	variable := o.f.variable(tested)
	if !o.isStored(variable) || !isError(variable) || isNil(other) || o.f.isIgnored(other.Pos()) {
		return
	}
	if pointsTo(o.f.info.TypeOf(other), "Error") || strings.HasSuffix(types.ExprString(other), "ErrSuspended") {
		return
	}
	o.findings = append(o.findings, Finding{branches.ErrorNotRestored, fmt.Sprintf("the test for %s at %s is never true, because "+
		"the error of an operation is a *callboard.Error; use errors.Is or errors.As", types.ExprString(other), o.f.describe(other.Pos()))})
}

// checkNil reports a comparison with nil of a collection whose JSON is the same for nil and empty.
func (o *outcomes) checkNil(comparison *ast.BinaryExpr) {
	variable := o.f.owner(comparison.X)
	if !isNil(comparison.Y) || !o.isStored(variable) || o.guards[comparison] || o.f.isIgnored(comparison.Pos()) {
		return
	}
	_, isSlice := underlying(o.f.info.TypeOf(comparison.X)).(*types.Slice)
	if o.f.isMap(comparison.X) || isSlice && (o.operations[variable] == "Call" || o.isOmittedIfEmpty(comparison.X)) {
		o.findings = append(o.findings, Finding{branches.FieldNotStored, fmt.Sprintf("%s is compared with nil at %s, but its stored "+
			"copy is the same for nil and empty; use len, or a pointer", types.ExprString(comparison.X), o.f.describe(comparison.Pos()))})
	}
}

func (o *outcomes) isOmittedIfEmpty(e ast.Expr) bool {
	selector, ok := e.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	fields, ok := underlying(pointee(o.f.info.TypeOf(selector.X))).(*types.Struct)
	for i := 0; ok && i < fields.NumFields(); i++ {
		if fields.Field(i).Name() == selector.Sel.Name {
			return strings.Contains(reflect.StructTag(fields.Tag(i)).Get("json"), ",omitempty")
		}
	}
	return false
}

// isGuard reports whether a statement only creates the collection that it tests, or loops over it.
func isGuard(statement *ast.IfStmt) bool {
	comparison, ok := statement.Cond.(*ast.BinaryExpr)
	if !ok || len(statement.Body.List) != 1 || statement.Else != nil {
		return false
	}
	switch only := statement.Body.List[0].(type) {
	case *ast.RangeStmt:
		return types.ExprString(only.X) == types.ExprString(comparison.X)
	case *ast.AssignStmt:
		literal, _ := only.Rhs[0].(*ast.CompositeLit)
		isEmpty := literal != nil && len(literal.Elts) == 0 || strings.HasPrefix(types.ExprString(only.Rhs[0]), "make(")
		return isEmpty && types.ExprString(only.Lhs[0]) == types.ExprString(comparison.X)
	}
	return false
}

func isNil(e ast.Expr) bool { return types.ExprString(e) == "nil" }

func isError(variable *types.Var) bool {
	return types.Identical(variable.Type(), types.Universe.Lookup("error").Type())
}
