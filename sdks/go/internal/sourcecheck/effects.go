package sourcecheck

import (
	"fmt"
	"go/ast"
	"regexp"

	"callboard.invalid/callboard/internal/branches"
)

// changesOutside matches the functions of the standard library that have an effect outside the process.
var changesOutside = regexp.MustCompile(`^(os\.(Remove|RemoveAll|Rename|Create|WriteFile)|http\.(Get|Post|PostForm)|smtp\.SendMail)$`)

// findEffects returns a finding for each such call in the function's own code. A deferred one also runs at each suspension.
func findEffects(f *function) (findings []Finding) {
	f.inspect(func(node ast.Node) {
		call, ok := node.(*ast.CallExpr)
		if !ok || f.isIgnored(call.Pos()) {
			return
		}
		if name := f.qualifiedName(call.Fun); changesOutside.MatchString(name) {
			findings = append(findings, Finding{branches.ForeignWait, fmt.Sprintf("%s at %s is outside a step, so it can run again "+
				"whenever the run is suspended or replayed; move it into a step", name, f.describe(call.Pos()))})
		}
	})
	return findings
}
