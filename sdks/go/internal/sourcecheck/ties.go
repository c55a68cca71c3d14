package sourcecheck

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// uniqueField matches the expressions that probably identify an element.
var uniqueField = regexp.MustCompile(`(?i)\.\w*(id|key|index|seq\w*|number)$`)

// sortsFully reports whether a call sorts, and leaves no equal elements in the order of a map.
func (p *program) sortsFully(call *ast.CallExpr) bool {
	if !strings.Contains(strings.ToLower(types.ExprString(call.Fun)), "sort") {
		return false
	}
	for _, argument := range call.Args {
		if comparator, ok := argument.(*ast.FuncLit); ok && p.comparesOneNumber(comparator) {
			return false
		}
	}
	return true
}

// comparesOneNumber reports whether a comparator only compares a property such as a price or a priority.
func (p *program) comparesOneNumber(comparator *ast.FuncLit) bool {
	if len(comparator.Body.List) != 1 {
		return false
	}
	result, ok := comparator.Body.List[0].(*ast.ReturnStmt)
	if !ok || len(result.Results) != 1 {
		return false
	}
	var operand ast.Expr
	switch comparison := result.Results[0].(type) {
	case *ast.BinaryExpr:
		operand = comparison.X
	case *ast.CallExpr:
		if _, name := p.callee(comparison); name == "Compare" && len(comparison.Args) == 2 {
			operand = comparison.Args[0]
		}
	}
	number, ok := underlying(p.info.TypeOf(operand)).(*types.Basic)
	if !ok || number.Info()&types.IsNumeric == 0 {
		return false
	}
	switch operand := operand.(type) {
	case *ast.IndexExpr:
		return p.isMap(operand.X)
	case *ast.SelectorExpr:
		return !uniqueField.MatchString(types.ExprString(operand))
	}
	return false
}

// picksOf returns the assignments with which a loop over a map keeps one of several possible entries.
func (p *program) picksOf(body *ast.BlockStmt, condition ast.Expr) (picks []assignment) {
	for _, statement := range body.List {
		switch statement := statement.(type) {
		case *ast.IfStmt:
			if !isSearch(statement.Cond) {
				picks = append(picks, p.picksOf(statement.Body, statement.Cond)...)
			}
		case *ast.AssignStmt:
			for _, it := range assignmentsOf(statement) {
				target := p.variable(it.target)
				// A maximum appears in its own condition, and a sum in its own value.
				isAggregate := slices.Contains(p.variablesIn(it.value), target) || condition != nil && isCompared(condition, it.target)
				if statement.Tok == token.ASSIGN && target != nil && !isAggregate && !isError(target) {
					picks = append(picks, it)
				}
			}
		}
	}
	return picks
}

// sharesOf returns the map entries that a loop computes from a running total, such as the rest of a budget.
func (p *program) sharesOf(loop *ast.RangeStmt) (shares []ast.Expr) {
	running := map[*types.Var]bool{}
	for node := range ast.Preorder(loop.Body) {
		statement, isAssignment := node.(*ast.AssignStmt)
		for _, it := range assignmentsOf(node) {
			total := p.variable(it.target)
			if total != nil && !contains(loop, total.Pos()) && (!isAssignment || statement.Tok != token.ASSIGN) {
				running[total] = true
			}
		}
	}
	for node := range ast.Preorder(loop.Body) {
		for _, it := range assignmentsOf(node) {
			if !slices.ContainsFunc(p.variablesIn(it.value), func(used *types.Var) bool { return running[used] }) {
				continue
			}
			if element, ok := it.target.(*ast.IndexExpr); ok && p.isMap(element.X) {
				shares = append(shares, element)
			} else if local := p.variable(it.target); local != nil && contains(loop, local.Pos()) {
				running[local] = true
			}
		}
	}
	return shares
}

// isSearch reports whether a condition looks for an entry with a given property, which is usually unique.
func isSearch(condition ast.Expr) bool {
	comparison, ok := condition.(*ast.BinaryExpr)
	return ok && comparison.Op == token.EQL
}

func isCompared(condition, target ast.Expr) bool {
	for node := range ast.Preorder(condition) {
		if comparison, ok := node.(*ast.BinaryExpr); ok && comparison.Op != token.EQL {
			if name := types.ExprString(target); types.ExprString(comparison.X) == name || types.ExprString(comparison.Y) == name {
				return true
			}
		}
	}
	return false
}
