package apply

import (
	"errors"
	"fmt"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
)

// Limits of a file, in addition to textfile.BytesMax.
const (
	signsMax    = 500_000
	depthMax    = 32
	pathMax     = 1024     // bytes of the keys that lead to a value
	entriesMax  = 10_000   // of one map or list
	emptyMax    = 100      // keys and list items without a value, each of which is an error
	expandedMax = 32 << 20 // bytes after aliases are expanded
	nodeBytes   = 16       // what a value counts for, in addition to its text
)

// node is a YAML value with the text that was typed. Aliases share the node of their anchor.
type node struct {
	line    int
	kind    kind // textKind, mapKind or listKind
	null    bool
	text    string
	entries []entry // those of a list have no keys
	size    int     // with aliases expanded, like depth
	depth   int
}

type entry struct {
	key   string
	line  int
	value *node
}

// problem is a mistake in a file.
type problem struct {
	line int
	text string
}

func problemAt(t *token.Token, format string, args ...any) *problem {
	return &problem{t.Position.Line, fmt.Sprintf(format, args...)}
}

func parseYAML(text string) (root *node, bad *problem) {
	defer func() {
		if recover() != nil { // the library does not expect every sequence of tokens
			root, bad = nil, &problem{1, "the file is not valid YAML: check its brackets, tags and anchors"}
		}
	}()
	signs := 0
	for _, sign := range []string{"[", "]", "{", "}", ",", "- "} { // the lexer needs about 200 bytes for each
		signs += strings.Count(text, sign)
	}
	if signs > signsMax {
		return nil, &problem{1, fmt.Sprintf("the file has more than %d brackets, commas and list items: split the file", signsMax)}
	}
	if text, bad = onlyDocument(text); bad != nil {
		return nil, bad
	}
	tokens := lexer.Tokenize(text)
	if bad := checkTokens(tokens); bad != nil {
		return nil, bad
	}
	file, err := parser.Parse(tokens, 0, parser.AllowDuplicateMapKey())
	if placed, ok := errors.AsType[yaml.Error](err); ok && placed.GetToken() != nil { // its own text would quote the file
		return nil, problemAt(placed.GetToken(), "%.200s: indent with spaces, and put values with special characters in quotes", placed.GetMessage())
	} else if err != nil {
		return nil, &problem{1, "the file is neither YAML nor JSON"}
	}
	if len(file.Docs) != 1 || file.Docs[0].Body == nil {
		return nil, &problem{1, "the file is empty: 'cairn export' writes one to start with"}
	}
	return anchors{}.convert(file.Docs[0].Body)
}

// checkTokens rejects files for which the parser would need quadratic time or memory, or which it would misread.
func checkTokens(tokens token.Tokens) *problem {
	type level struct {
		indent, path, entries int
		isMap, hasValue       bool // in braces: whether the present entry has a colon
	}
	stack, flow, empty, work := []level{{}}, 0, 0, 0
	for _, t := range tokens {
		key, indent := 0, 2*t.Position.Column+1 // a list may begin in the column of its key
		if top := &stack[len(stack)-1]; t.Type == token.CollectEntryType || t.Type == token.MappingEndType {
			if top.isMap && !top.hasValue && t.PreviousType() != token.MappingStartType && t.PreviousType() != token.CollectEntryType {
				empty++
			}
			top.hasValue = false
		}
		switch t.Type {
		case token.TagType:
			return problemAt(t, "tags are not supported: put a value that begins with ! in quotes")
		case token.AnchorType, token.AliasType:
			if t.Prev != nil && (t.Prev.Type == t.Type || t.Prev.PreviousType() == t.Type) {
				empty++
			}
		case token.MappingStartType, token.SequenceStartType:
			stack, flow = append(stack, level{path: stack[len(stack)-1].path, isMap: t.Type == token.MappingStartType}), flow+1
		case token.MappingEndType, token.SequenceEndType:
			if flow > 0 {
				stack, flow = stack[:len(stack)-1], flow-1
			}
		case token.CollectEntryType:
			stack[len(stack)-1].entries++
		case token.MappingKeyType:
			return problemAt(t, "keys with a question mark are not supported: write KEY: VALUE")
		case token.DocumentHeaderType, token.DocumentEndType, token.DirectiveType: // onlyDocument has removed the real ones
			return problemAt(t, "a text that begins with ---, ... or %% needs quotes")
		case token.MappingValueType, token.SequenceEntryType:
			if t.Type == token.MappingValueType && t.Prev != nil {
				key, indent = len(t.Prev.Value), 2*t.Prev.Position.Column
				if flow > 0 && splitsScalar(t) {
					return problemAt(t, `a colon within braces is ambiguous here: put the text in quotes, as in "s3:GetObject", or add a space after the colon`)
				}
			}
			if flow == 0 {
				for len(stack) > 1 && stack[len(stack)-1].indent > indent {
					stack = stack[:len(stack)-1]
				}
				if len(stack) == 1 || stack[len(stack)-1].indent < indent {
					stack = append(stack, level{indent: indent})
				}
				stack[len(stack)-1].entries++
				work += stack[len(stack)-1].entries
			}
			stack[len(stack)-1].path, stack[len(stack)-1].hasValue = stack[len(stack)-2].path+key, true
			if lacksValue(t, indent, flow > 0) {
				empty++
			}
		}
		switch top := stack[len(stack)-1]; {
		case len(stack) > depthMax || top.path > pathMax:
			return problemAt(t, "the file is nested too deeply: the limits are %d levels, with %d bytes of keys", depthMax, pathMax)
		case top.entries > entriesMax:
			return problemAt(t, "this map or list has more than %d entries: split the file", entriesMax)
		case work > 3*entriesMax*entriesMax: // about six maps of the greatest size
			return problemAt(t, "the file has too many long maps and lists: split the file")
		case empty > emptyMax:
			return problemAt(t, "this line and many before it have no value: write {} or [] for an empty one")
		}
	}
	return nil
}

// splitsScalar reports whether a colon has unquoted text on both sides. YAML makes it part of that text, but within
// braces the library takes it for the end of a key.
func splitsScalar(colon *token.Token) bool {
	return colon.Prev.Indicator != token.QuotedScalarIndicator && colon.Next != nil && strings.IndexAny(colon.Next.Origin, " \t\r\n{}[],") != 0
}

// lacksValue reports whether nothing belongs to a colon or dash.
func lacksValue(t *token.Token, indent int, flow bool) bool {
	next := t.Next
	for next != nil && next.Type == token.CommentType {
		next = next.Next
	}
	switch {
	case next == nil:
		return true
	case flow:
		return next.Type == token.CollectEntryType || next.Type == token.MappingEndType || t.Type == token.SequenceEntryType
	case next.Type == token.SequenceEntryType:
		return 2*next.Position.Column < indent
	}
	return next.Position.Line > t.Position.Line && 2*next.Position.Column <= indent
}

// anchors contains the complete values that have an anchor, so an alias cannot refer to a value that contains it.
type anchors map[string]*node

func (a anchors) convert(from ast.Node) (n *node, bad *problem) {
	at := from.GetToken()
	n = &node{line: at.Position.Line}
	switch from := from.(type) {
	case *ast.AnchorNode:
		n, bad = a.convert(from.Value)
		a[from.Name.GetToken().Value] = n
		return n, bad
	case *ast.AliasNode:
		if n = a[from.Value.GetToken().Value]; n == nil {
			return nil, problemAt(at, "this * refers to no earlier anchor (&): put a value that begins with * in quotes")
		}
		return n, nil
	case *ast.MappingNode:
		bad = a.convertMap(n, from.Values)
	case *ast.MappingValueNode:
		bad = a.convertMap(n, []*ast.MappingValueNode{from})
	case *ast.SequenceNode:
		n.kind = listKind
		for _, item := range from.Values {
			value, bad := a.convert(item)
			if bad != nil {
				return nil, bad
			}
			n.entries = append(n.entries, entry{line: value.line, value: value})
		}
	case *ast.LiteralNode:
		n.text = from.Value.Value
	default:
		n.text, n.null = at.Value, from.Type() == ast.NullType
		if at.Type == token.StringType && strings.IndexAny(n.text, "“”„‘’\u00a0") == 0 {
			return nil, problemAt(at, "the line has a typographic quotation mark or space: retype it")
		}
	}
	n.size += nodeBytes + len(n.text)
	for _, e := range n.entries {
		n.size, n.depth = min(n.size+len(e.key)+e.value.size, expandedMax+1), max(n.depth, e.value.depth+1)
	}
	if n.size > expandedMax || n.depth > depthMax {
		return nil, problemAt(at, "the aliases expand to more than %d MiB or %d levels: use fewer aliases within anchors", expandedMax>>20, depthMax)
	}
	return n, bad
}

// mergedMax limits the keys that one << copies. Unlike an alias, a merge takes memory before its size is known.
const mergedMax = 64

func (a anchors) convertMap(n *node, pairs []*ast.MappingValueNode) *problem {
	n.kind = mapKind
	seen := map[string]int{}
	var merged []entry
	for _, pair := range pairs {
		at := pair.Key.GetToken()
		key, bad := a.convert(pair.Key)
		if bad != nil {
			return bad
		}
		value, bad := a.convert(pair.Value)
		switch {
		case bad != nil:
			return bad
		case seen[key.text] != 0:
			return problemAt(at, "%.80q is already in line %d: remove one, or join the two", key.text, seen[key.text])
		case !pair.Key.IsMergeKey():
			n.entries = append(n.entries, entry{key.text, at.Position.Line, value})
		case value.kind != mapKind || len(value.entries) > mergedMax:
			return problemAt(at, "<< needs the alias of one map with at most %d keys", mergedMax)
		default:
			merged = value.entries
		}
		seen[key.text] = at.Position.Line
	}
	for _, e := range merged {
		if seen[e.key] == 0 {
			n.entries = append(n.entries, e)
		}
	}
	return nil
}
