package layering

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

// moment is what is known of a value: whether it may be what a clock shows (wall), whether nothing in it was stored or
// received (own), and whether it is a length of time or a constant (span).
type moment struct{ wall, own, span bool }

func span() moment { return moment{own: true, span: true} }

func (m moment) with(o moment) moment {
	return moment{m.wall || o.wall, m.own && o.own, m.span && o.span}
}

// compared reports whether a clock is compared with something that this process has not measured itself. Both sides of
// a timeout come from the clock.
func compared(a, b moment) bool { return a.wall && !b.own || b.wall && !a.own }

// source is an assigned value: the n-th result of expr, if that is a call.
type source struct {
	expr ast.Expr
	nth  int
}

// result names what a function returns at n.
type result struct {
	fn  types.Object
	nth int
}

// moments follows values through variables, unexported fields, parameters and results, without their order. Exported
// fields are what is stored and received, so they are followed nowhere.
type moments struct {
	types.Info
	from  map[any][]source // a types.Object or a result
	order []any            // the keys of from, as the code has them
	known map[any]moment
	// literal holds parameters of function literals.
	literal map[types.Object]bool
}

// clockReaders names functions that return what a clock shows, whatever they are declared as.
var clockReaders = []string{"Now", "now", "NowMS", "nowMS", "nowMs", "NowMs"}

func (m *moments) object(o types.Object) moment {
	switch v, ok := o.(*types.Var); {
	case o == nil:
		return moment{}
	case isSpan(o.Type()):
		return span()
	case ok && v.IsField() && v.Exported():
		return moment{}
	case ok && v.IsField() && slices.Contains(clockReaders, o.Name()) && isTime(o.Type()):
		return moment{wall: true, own: true}
	case m.literal[o]: // of a function that somebody else calls: what it gets is not known
		return moment{own: true}
	case len(m.from[o]) == 0:
		return moment{wall: slices.Contains(clockReaders, o.Name())}
	}
	return m.known[o]
}

func isSpan(t types.Type) bool { return t != nil && t.String() == "time.Duration" }

// isProven reports whether a type is the store's proven time.
func isProven(t types.Type) bool { return t != nil && t.String() == module+"/storage/topology.Time" }

func isTime(t types.Type) bool {
	if t == nil {
		return false
	}
	b, ok := t.Underlying().(*types.Basic)
	return strings.HasSuffix(t.String(), "time.Time") || ok && b.Info()&types.IsInteger != 0
}

// eval returns what is known of the n-th value of an expression.
func (m *moments) eval(e ast.Expr, nth int) moment {
	if tv := m.Types[e]; tv.Value != nil || tv.IsNil() || isSpan(tv.Type) {
		return span()
	}
	switch e := e.(type) {
	case *ast.ParenExpr:
		return m.eval(e.X, 0)
	case *ast.StarExpr:
		return m.eval(e.X, 0)
	case *ast.UnaryExpr:
		return m.eval(e.X, 0)
	case *ast.IndexExpr:
		return m.eval(e.X, 0)
	case *ast.SliceExpr:
		return m.eval(e.X, 0)
	case *ast.Ident:
		return m.object(m.ObjectOf(e))
	case *ast.SelectorExpr:
		return m.object(m.ObjectOf(e.Sel))
	case *ast.BinaryExpr:
		a, b := m.eval(e.X, 0), m.eval(e.Y, 0)
		if e.Op == token.SUB && (a.wall && !b.span || b.wall && !a.span) {
			return span()
		}
		return a.with(b)
	case *ast.CompositeLit:
		all := span()
		if _, ok := m.TypeOf(e).Underlying().(*types.Struct); !ok {
			for _, x := range e.Elts {
				if kv, ok := x.(*ast.KeyValueExpr); ok {
					x = kv.Value
				}
				all = all.with(m.eval(x, 0))
			}
		}
		return all
	case *ast.CallExpr:
		return m.call(e, nth)
	}
	return moment{}
}

func (m *moments) call(e *ast.CallExpr, nth int) moment {
	if m.Types[e.Fun].IsType() {
		return m.eval(e.Args[0], 0)
	}
	fun, on := m.callee(e)
	if fun == nil {
		return moment{}
	}
	name := fun.Name()
	if isProven(m.TypeOf(e)) || on != nil && isProven(m.TypeOf(on)) {
		return moment{own: true}
	}
	if slices.Contains(clockReaders, name) && isTime(m.TypeOf(e)) {
		return moment{wall: true, own: true}
	}
	if _, ok := fun.(*types.Builtin); ok {
		switch name {
		case "min", "max", "append":
			all := m.eval(e.Args[0], 0)
			for _, a := range e.Args[1:] {
				all = all.with(m.eval(a, 0))
			}
			return all
		}
		return span()
	}
	if fun.Pkg() != nil {
		switch fun.Pkg().Path() {
		case "time":
			switch {
			case on != nil && strings.HasSuffix(m.TypeOf(on).String(), "time.Duration"):
				return span()
			case on != nil:
				return m.eval(on, 0)
			case len(e.Args) > 0 && (name == "Unix" || name == "UnixMilli" || name == "UnixMicro"):
				return m.eval(e.Args[0], 0)
			}
			return moment{}
		case "sync/atomic":
			if on != nil {
				return m.eval(on, 0)
			}
		}
	}
	return m.known[result{fun, nth}]
}

// callee returns the function or method, or the variable or field of a function type, and what it is called on.
func (m *moments) callee(e *ast.CallExpr) (fun types.Object, on ast.Expr) {
	f := ast.Unparen(e.Fun)
	if x, ok := f.(*ast.IndexExpr); ok {
		f = x.X
	}
	switch f := f.(type) {
	case *ast.Ident:
		fun = m.ObjectOf(f)
	case *ast.SelectorExpr:
		fun = m.ObjectOf(f.Sel)
		if m.Selections[f] != nil {
			on = f.X
		}
	}
	if fn, ok := fun.(*types.Func); ok {
		fun = fn.Origin()
	}
	return fun, on
}

// assign notes that a value goes to what an expression names.
func (m *moments) assign(to ast.Expr, s source) {
	for {
		switch x := to.(type) {
		case *ast.ParenExpr:
			to = x.X
		case *ast.StarExpr:
			to = x.X
		case *ast.IndexExpr:
			to = x.X
		case *ast.Ident:
			m.note(m.ObjectOf(x), s)
			return
		case *ast.SelectorExpr:
			m.note(m.ObjectOf(x.Sel), s)
			return
		default:
			return
		}
	}
}

func (m *moments) note(to types.Object, s source) {
	if v, ok := to.(*types.Var); ok {
		m.flows(v.Origin(), s)
	}
}

func (m *moments) flows(to any, s source) {
	if m.from[to] == nil {
		m.order = append(m.order, to)
	}
	m.from[to] = append(m.from[to], s)
}

// collect notes all assignments of a file.
func (m *moments) collect(f *ast.File) {
	var within []types.Object // functions; nil: a literal
	var visit func(n ast.Node) bool
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			within = append(within, m.Defs[n.Name])
			if n.Body != nil {
				ast.Inspect(n.Body, visit)
			}
			within = within[:len(within)-1]
			return false
		case *ast.FuncLit:
			within = append(within, nil)
			for _, p := range n.Type.Params.List {
				for _, id := range p.Names {
					m.literal[m.Defs[id]] = true
				}
			}
			ast.Inspect(n.Body, visit)
			within = within[:len(within)-1]
			return false
		case *ast.AssignStmt:
			m.several(n.Lhs, n.Rhs)
		case *ast.ValueSpec:
			var names []ast.Expr
			for _, id := range n.Names {
				names = append(names, id)
			}
			m.several(names, n.Values)
		case *ast.RangeStmt:
			if n.Value != nil {
				m.assign(n.Value, source{n.X, 0})
			}
		case *ast.CompositeLit:
			m.fields(n)
		case *ast.CallExpr:
			m.arguments(n)
		case *ast.ReturnStmt:
			if fn := within[len(within)-1]; fn != nil {
				results := fn.Type().(*types.Signature).Results()
				for i := range results.Len() {
					switch r := (result{fn, i}); {
					case len(n.Results) == results.Len():
						m.flows(r, source{n.Results[i], 0})
					case len(n.Results) == 1:
						m.flows(r, source{n.Results[0], i})
					}
				}
			}
		}
		return true
	}
	ast.Inspect(f, visit)
}

func (m *moments) several(to, from []ast.Expr) {
	for i := range to {
		if len(from) == len(to) {
			m.assign(to[i], source{from[i], 0})
		} else if len(from) == 1 {
			m.assign(to[i], source{from[0], i})
		}
	}
}

func (m *moments) fields(n *ast.CompositeLit) {
	t, ok := m.TypeOf(n).Underlying().(*types.Struct)
	if !ok {
		return
	}
	for i, x := range n.Elts {
		if kv, ok := x.(*ast.KeyValueExpr); ok {
			m.assign(kv.Key, source{kv.Value, 0})
		} else {
			m.note(t.Field(i), source{x, 0})
		}
	}
}

func (m *moments) arguments(n *ast.CallExpr) {
	fun, on := m.callee(n)
	if fun == nil {
		return
	}
	if fun.Pkg() != nil && fun.Pkg().Path() == "sync/atomic" && on != nil && len(n.Args) > 0 {
		m.assign(on, source{n.Args[len(n.Args)-1], 0})
		return
	}
	sig, ok := fun.Type().Underlying().(*types.Signature)
	if _, isFunc := fun.(*types.Func); !ok || !isFunc {
		return
	}
	for i, a := range n.Args {
		if i < sig.Params().Len() {
			m.note(sig.Params().At(i), source{a, 0})
		}
	}
}

// settle follows all values to their ends: what may come from a clock grows, what is surely not stored shrinks.
func (m *moments) settle() {
	for to := range m.from {
		m.known[to] = span()
	}
	for again := true; again; {
		again = false
		for _, to := range m.order { // a difference counts as a clock until both of its sides are known, so the order matters
			now := span()
			now.wall = m.known[to].wall
			for _, s := range m.from[to] {
				now = now.with(m.eval(s.expr, s.nth))
			}
			if now != m.known[to] {
				m.known[to], again = now, true
			}
		}
	}
}

// decides reports whether a node compares the clock with something that is not this process's own.
func (m *moments) decides(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		switch n.Op {
		case token.LSS, token.LEQ, token.GTR, token.GEQ, token.EQL, token.NEQ, token.SUB:
			return isTime(m.TypeOf(n.X)) && compared(m.eval(n.X, 0), m.eval(n.Y, 0))
		}
	case *ast.CallExpr:
		fun, on := m.callee(n)
		if fun == nil {
			return false
		}
		_, builtin := fun.(*types.Builtin)
		switch name := fun.Name(); {
		case builtin && (name == "min" || name == "max"):
			for _, a := range n.Args[1:] {
				if isTime(m.TypeOf(a)) && compared(m.eval(n.Args[0], 0), m.eval(a, 0)) {
					return true
				}
			}
		case fun.Pkg() == nil:
		case fun.Pkg().Path() == module+"/storage/topology" && name == "Ago":
			return true
		case fun.Pkg().Path() != "time":
		case on != nil && len(n.Args) == 1 && slices.Contains([]string{"Before", "After", "Equal", "Compare", "Sub"}, name):
			return compared(m.eval(on, 0), m.eval(n.Args[0], 0))
		case on == nil && (name == "Since" || name == "Until"):
			return !m.eval(n.Args[0], 0).own
		}
	case *ast.CompositeLit: // libraries compare it with certificates
		if t := m.TypeOf(n); t != nil && (t.String() == "crypto/x509.VerifyOptions" || t.String() == "crypto/tls.Config") {
			return slices.ContainsFunc(n.Elts, func(e ast.Expr) bool {
				kv, ok := e.(*ast.KeyValueExpr)
				name, named := kv.Key.(*ast.Ident)
				return ok && named && (name.Name == "CurrentTime" || name.Name == "Time")
			})
		}
	}
	return false
}

// TestClocks: see clockDecisions.
func TestClocks(t *testing.T) {
	tier.Integration(t)
	m := &moments{
		Info: types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}, Selections: map[*ast.SelectorExpr]*types.Selection{}},
		from: map[any][]source{}, known: map[any]moment{}, literal: map[types.Object]bool{},
	}
	c := &checker{set: token.NewFileSet(), parsed: map[string]*ast.File{}}
	own := c.check(t, "linux/arm64", &m.Info)
	for _, pkg := range slices.Sorted(maps.Keys(own)) {
		for _, f := range own[pkg] {
			m.collect(f)
		}
	}
	m.settle()
	listed, used := clockDecisions(), map[string]bool{}
	for pkg, files := range own {
		for _, f := range files {
			for _, d := range f.Decls {
				fn, ok := d.(*ast.FuncDecl)
				if !ok || fn.Body == nil {
					continue
				}
				ast.Inspect(fn.Body, func(n ast.Node) bool {
					if n == nil || !m.decides(n) {
						return true
					}
					for _, at := range []string{pkg + "." + fn.Name.Name, pkg + ".*"} {
						if listed[at] != "" {
							used[at] = true
							return true
						}
					}
					p := c.set.Position(n.Pos())
					t.Errorf(
						"%s/%s:%d: %s compares a clock with something stored or received. "+
							"If that deletes, ends, signs or schedules something, take a topology.Time; "+
							"else enter %s.%s in test/layering/clocks.go, and say why",
						pkg, filepath.Base(p.Filename), p.Line, fn.Name.Name, pkg, fn.Name.Name,
					)
					return true
				})
			}
		}
	}
	for at := range listed {
		if !used[at] {
			t.Errorf("%s compares no clock with anything stored any more, and needs no entry in test/layering/clocks.go", at)
		}
	}
}
