package sourcecheck

import (
	"fmt"
	"go/ast"

	"callboard.invalid/callboard/internal/branches"
)

// findSkippedCleanup returns a finding if a call is a restart, and a function around it has deferred an operation.
func findSkippedCleanup(f *function, call *ast.CallExpr) (finding Finding, found bool) {
	if f.sdkFunction(call) != "Restart" {
		return finding, false
	}
	ast.Inspect(f.node, func(node ast.Node) bool {
		if deferred, ok := node.(*ast.DeferStmt); ok && deferred.End() <= call.Pos() && !f.isIgnored(deferred.Pos()) && hasEffect(f, deferred) {
			message := fmt.Sprintf("the operation that is deferred at %s has not run, because a restart takes effect at once; "+
				"move that code into a function that returns before the restart", f.describe(deferred.Pos()))
			finding = Finding{branches.StepNotAwaited, message}
			found = true
		}
		return node != nil && (contains(node, call.Pos()) || mayContinue(node))
	})
	return finding, found
}

// mayContinue reports whether the code after a node can run while the calls that the node has deferred are pending.
func mayContinue(node ast.Node) bool {
	var body []ast.Stmt
	switch node := node.(type) {
	case *ast.FuncLit:
		return false
	case *ast.BlockStmt:
		body = node.List
	case *ast.CaseClause:
		body = node.Body
	}
	if len(body) == 0 {
		return true
	}
	_, returns := body[len(body)-1].(*ast.ReturnStmt)
	return !returns
}

// hasEffect ignores permits, because a restart releases them.
func hasEffect(f *function, code ast.Node) bool {
	for node := range ast.Preorder(code) {
		if call, ok := node.(*ast.CallExpr); ok && f.isOperation(call) {
			if name := f.sdkFunction(call); name != "Release" && name != "ID" {
				return true
			}
		}
	}
	return false
}
