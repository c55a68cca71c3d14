package sourcecheck

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"

	"callboard.invalid/callboard/internal/branches"
)

// awaitsBranch has the SDK's functions and methods that wait for a branch.
var awaitsBranch = []string{"Wait", "All", "First"}

// findReusedVariables reports a loop that starts branches, and assigns a variable again while their steps can still read it.
func findReusedVariables(f *function) (findings []Finding) {
	f.inspect(func(node ast.Node) {
		var body *ast.BlockStmt
		switch loop := node.(type) {
		case *ast.ForStmt:
			body = loop.Body
		case *ast.RangeStmt:
			body = loop.Body
		default:
			return
		}
		read := variablesOfUnawaitedSteps(f, body)
		ast.Inspect(body, func(part ast.Node) bool {
			for _, it := range assignmentsOf(part) {
				variable := f.variable(it.target)
				if slices.Contains(read, variable) && !contains(node, variable.Pos()) && !isError(variable) && !f.isIgnored(it.target.Pos()) {
					findings = append(findings, Finding{branches.ArgumentsChanged, fmt.Sprintf("the loop assigns the variable %q at %s while "+
						"the step of an earlier branch can still read it; pass it with StepWithArgument", variable.Name(), f.describe(it.target.Pos()))})
				}
			}
			_, isLiteral := part.(*ast.FuncLit)
			return !isLiteral
		})
	})
	return findings
}

// variablesOfUnawaitedSteps returns the variables that the steps in a loop's branches use, unless the loop waits for a branch.
func variablesOfUnawaitedSteps(f *function, loop *ast.BlockStmt) (variables []*types.Var) {
	for node := range ast.Preorder(loop) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		name := f.sdkFunction(call)
		if slices.Contains(awaitsBranch, name) {
			return nil
		}
		if name != "Go" {
			continue
		}
		for part := range ast.Preorder(call) {
			if step, ok := part.(*ast.FuncLit); ok && f.steps[step] {
				variables = append(variables, f.variablesIn(step.Body)...)
			}
		}
	}
	return variables
}
