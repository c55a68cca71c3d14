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

var (
	// generates matches the functions whose results differ in every call.
	generates = regexp.MustCompile(`^(time\.(Since|Until)|\w+\.Now|os\.(MkdirTemp|CreateTemp|Getpid|Hostname)|` +
		`rand\.(N|Int\w*|Uint\w*|Float\w*|Perm|Text|Shuffle|Read)|` +
		`uuid\.New(String|Random|UUID|V[467])?|ulid\.Make|k?[sx]u?id\.New)$`)
	iteratesMap = regexp.MustCompile(`^maps\.(Keys|Values|All)$`)
	// storesFirstValue has the operations that ignore their arguments in a replay.
	storesFirstValue = []string{"Sleep", "SleepUntil", "WaitFor", "ReceiveWithin", "SetStatus", "Restart"}
)

// origin is where a value that differs in a replay comes from.
type origin struct {
	position token.Pos
	function string // empty for the order of a map
}

// unstable traces the values of one function that differ in a replay. It ignores the order of the statements.
type unstable struct {
	f       *function
	helpers helperResults
	origins map[*types.Var]*origin
	sorted  map[*types.Var]bool
}

// helperResults has the origins of the results of the program's own functions.
type helperResults map[*ast.FuncDecl]*origin

func (h helperResults) of(p *program, helper *ast.FuncDecl) *origin {
	if from, isKnown := h[helper]; isKnown || helper == nil {
		return from
	}
	h[helper] = nil // ends a recursion
	f := &function{program: p, node: helper, header: helper.Type}
	f.findClosures()
	u := traceUnstable(f, h)
	ast.Inspect(helper, func(node ast.Node) bool {
		if _, isReturn := node.(*ast.ReturnStmt); isReturn || helper.Type.Results != nil && node == helper.Type.Results {
			h[helper] = cmp.Or(h[helper], u.originOf(node))
		}
		_, isLiteral := node.(*ast.FuncLit)
		return !isLiteral
	})
	return h[helper]
}

func traceUnstable(f *function, helpers helperResults) *unstable {
	u := &unstable{f: f, helpers: helpers, origins: map[*types.Var]*origin{}, sorted: map[*types.Var]bool{}}
	f.inspect(func(node ast.Node) {
		if call, ok := node.(*ast.CallExpr); ok && f.sortsFully(call) {
			for _, variable := range f.variablesIn(call) {
				u.sorted[variable] = true
			}
		}
	})
	for known := -1; known != len(u.origins); {
		known = len(u.origins)
		f.inspect(u.spread)
	}
	return u
}

// spread marks the variables that a node makes unstable.
func (u *unstable) spread(node ast.Node) {
	switch node := node.(type) {
	case *ast.RangeStmt:
		from := u.originOf(node.X)
		if u.f.isMap(node.X) && !u.f.isIgnored(node.Pos()) {
			from = cmp.Or(from, &origin{position: node.Pos()})
			u.mark(node.Key, from)
			for _, it := range u.f.picksOf(node.Body, nil) {
				u.mark(it.target, u.originOf(it.value))
			}
			for _, share := range u.f.sharesOf(node) {
				u.mark(share, from)
			}
		} else if from != nil && u.yieldsFirst(node) {
			u.mark(node.Key, from)
		}
		u.mark(node.Value, from)
	case *ast.IncDecStmt:
		if counter := u.f.owner(node.X); isGlobal(counter) && !u.f.isIgnored(node.Pos()) {
			u.mark(node.X, &origin{node.Pos(), "the counter " + counter.Name()})
		}
	case *ast.CallExpr:
		if from := u.sourceOf(node); from != nil && (from.function == "rand.Read" || from.function == "rand.Shuffle") && len(node.Args) > 0 {
			for _, variable := range u.f.variablesIn(node.Args[len(node.Args)-1]) {
				u.origins[variable] = cmp.Or(u.origins[variable], from)
			}
		}
	}
	for _, it := range assignmentsOf(node) {
		if from := u.originOf(it.value); from != nil && (from.function != "" || u.keepsOrder(node, it)) {
			u.mark(it.target, from)
		}
	}
}

func isGlobal(variable *types.Var) bool {
	return variable != nil && variable.Kind() == types.PackageVar
}

// yieldsFirst reports whether the first variable of a loop has an element, as for an iterator, and not an index.
func (u *unstable) yieldsFirst(loop *ast.RangeStmt) bool {
	_, isCall := loop.X.(*ast.CallExpr)
	return isCall && loop.Value == nil
}

// keepsOrder reports whether the result of an assignment depends on the order of a loop. A sum or a maximum does not.
func (u *unstable) keepsOrder(node ast.Node, it assignment) bool {
	if call, ok := it.value.(*ast.CallExpr); ok && types.ExprString(call.Fun) == "append" {
		return true
	}
	statement, ok := node.(*ast.AssignStmt)
	if !ok || statement.Tok == token.DEFINE {
		return true
	}
	if element, ok := it.target.(*ast.IndexExpr); ok {
		return !u.f.isMap(element.X) && u.originOf(element.Index) == nil
	}
	basic, ok := underlying(u.f.info.TypeOf(it.target)).(*types.Basic)
	return ok && basic.Kind() == types.String && statement.Tok == token.ADD_ASSIGN
}

func (u *unstable) mark(target ast.Expr, from *origin) {
	variable := u.f.owner(target)
	if variable != nil && from != nil && u.origins[variable] == nil && (from.function != "" || !u.sorted[variable]) {
		u.origins[variable] = from
	}
}

func (u *unstable) sourceOf(call *ast.CallExpr) *origin {
	function := u.f.qualifiedName(call.Fun)
	if variable := u.f.variable(call.Fun); variable != nil {
		function = u.f.generators[variable]
	}
	switch {
	case u.f.isIgnored(call.Pos()):
		return nil
	case generates.MatchString(function):
		return &origin{call.Pos(), function}
	case iteratesMap.MatchString(function):
		return &origin{position: call.Pos()}
	}
	if method, ok := call.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "Add" && len(call.Args) == 1 {
		if counter := u.f.variable(method.X); isGlobal(counter) && u.f.counters[counter] {
			return &origin{call.Pos(), "the counter " + counter.Name()}
		}
	}
	// A clock behind an interface has this method. That of a workflow takes a name.
	if method, ok := call.Fun.(*ast.SelectorExpr); ok && method.Sel.Name == "Now" && len(call.Args) == 0 {
		if target := u.f.target(call); u.f.declarations[target] == nil {
			return &origin{call.Pos(), types.ExprString(method)}
		}
	}
	return u.helpers.of(u.f.program, u.f.declarations[u.f.target(call)])
}

// originOf returns nil if an expression is the same in a replay.
func (u *unstable) originOf(e ast.Node) (from *origin) {
	ast.Inspect(e, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.Ident:
			from = cmp.Or(from, u.origins[u.f.variable(node)])
		case *ast.FuncLit:
			if u.f.steps[node] {
				from = cmp.Or(from, u.capturedBy(node))
			}
			return false
		case *ast.CallExpr:
			if u.f.isOperation(node) || u.f.sortsFully(node) || types.ExprString(node.Fun) == "len" {
				return false
			}
			from = cmp.Or(from, u.sourceOf(node))
		}
		return from == nil
	})
	return from
}

func (u *unstable) capturedBy(step *ast.FuncLit) (from *origin) {
	for _, variable := range u.f.variablesIn(step) {
		from = cmp.Or(from, u.origins[variable])
	}
	return from
}

// check returns a finding if an operation receives or captures an unstable value.
func (u *unstable) check(operation *ast.CallExpr) (_ Finding, found bool) {
	from := u.originOf(operation.Fun)
	for _, argument := range operation.Args {
		from = cmp.Or(from, u.originOf(argument))
	}
	if _, name := u.f.callee(operation); from == nil || slices.Contains(storesFirstValue, name) {
		return Finding{}, false
	}
	at := u.f.describe(operation.Lparen)
	if from.function == "" {
		if slices.ContainsFunc(u.f.inMaps, func(it *ast.FuncLit) bool { return contains(it, operation.Pos()) && !contains(it, from.position) }) {
			return Finding{}, false
		}
		return Finding{branches.OrderChanged, fmt.Sprintf("the operation at %s depends on the order of the map at %s, which "+
			"differs in a replay; sort its keys", at, u.f.describe(from.position))}, true
	}
	return Finding{branches.ArgumentsChanged, fmt.Sprintf("the operation at %s uses the result of %s at %s, which differs in a "+
		"replay; get that value in a step, or from wf.Now", at, from.function, u.f.describe(from.position))}, true
}

// checkDecisions returns a finding for each condition and each result that depends on the clock or a random value. A replay
// may skip the operations behind such a condition, so they cannot report it.
func (u *unstable) checkDecisions() (findings []Finding) {
	u.f.inspect(func(node ast.Node) {
		subject, inputs := u.inputsOf(node)
		for _, input := range inputs {
			from := u.originOf(input)
			if from == nil || from.function == "" || u.f.isIgnored(input.Pos()) {
				continue
			}
			reason := branches.NativeRandom
			if strings.HasPrefix(from.function, "time.") || strings.HasSuffix(from.function, ".Now") {
				reason = branches.NativeClock
			}
			findings = append(findings, Finding{reason, fmt.Sprintf("the %s at %s uses %s at %s, which differs in a replay; get "+
				"that value in a step, or from wf.Now", subject, u.f.describe(input.Pos()), from.function, u.f.describe(from.position))})
		}
	})
	return findings
}

// inputsOf returns the expressions from which a statement decides the function's path or its result.
func (u *unstable) inputsOf(node ast.Node) (subject string, inputs []ast.Expr) {
	switch node := node.(type) {
	case *ast.IfStmt:
		inputs = append(inputs, node.Cond)
	case *ast.ForStmt:
		inputs = append(inputs, node.Cond)
	case *ast.SwitchStmt:
		inputs = append(inputs, node.Tag)
		for _, clause := range node.Body.List {
			inputs = append(inputs, clause.(*ast.CaseClause).List...)
		}
	case *ast.ReturnStmt:
		return "result", node.Results
	}
	if len(inputs) == 0 || !u.f.hasOperation(node) && !changesPath(node) {
		return "", nil
	}
	return "condition", slices.DeleteFunc(inputs, func(it ast.Expr) bool { return it == nil })
}

// changesPath is false for a statement that only logs or measures.
func changesPath(statement ast.Node) bool {
	for node := range ast.Preorder(statement) {
		switch node := node.(type) {
		case *ast.ReturnStmt, *ast.BranchStmt, *ast.IncDecStmt:
			return true
		case *ast.AssignStmt:
			if node.Tok != token.DEFINE && types.ExprString(node.Lhs[0]) != "_" {
				return true
			}
		}
	}
	return false
}
