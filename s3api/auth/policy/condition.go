package policy

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"math"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// test is the comparison that a condition makes.
type test uint8

const (
	equals test = iota
	equalsFold
	like
	less
	lessEquals
	greater
	greaterEquals
	inNetwork
	isNull
)

// kind is the type of a condition's values.
type kind uint8

const (
	text kind = iota
	number
	date
	boolean
	binary
	address
	arn
)

type operator struct {
	kind   kind
	test   test
	negate bool
}

// operators returns all condition operators by name, without ForAllValues:, ForAnyValue: and IfExists.
func operators() map[string]operator {
	return map[string]operator{
		"StringEquals": {text, equals, false}, "StringNotEquals": {text, equals, true},
		"StringEqualsIgnoreCase": {text, equalsFold, false}, "StringNotEqualsIgnoreCase": {text, equalsFold, true},
		"StringLike": {text, like, false}, "StringNotLike": {text, like, true},
		"NumericEquals": {number, equals, false}, "NumericNotEquals": {number, equals, true},
		"NumericLessThan": {number, less, false}, "NumericLessThanEquals": {number, lessEquals, false},
		"NumericGreaterThan": {number, greater, false}, "NumericGreaterThanEquals": {number, greaterEquals, false},
		"DateEquals": {date, equals, false}, "DateNotEquals": {date, equals, true},
		"DateLessThan": {date, less, false}, "DateLessThanEquals": {date, lessEquals, false},
		"DateGreaterThan": {date, greater, false}, "DateGreaterThanEquals": {date, greaterEquals, false},
		"Bool": {boolean, equalsFold, false}, "BinaryEquals": {binary, equals, false},
		"IpAddress": {address, inNetwork, false}, "NotIpAddress": {address, inNetwork, true},
		"ArnEquals": {arn, like, false}, "ArnNotEquals": {arn, like, true}, "ArnLike": {arn, like, false}, "ArnNotLike": {arn, like, true},
		"Null": {boolean, isNull, false},
	}
}

// condition compares one condition key of the request with values.
type condition struct {
	operator
	all, any bool // ForAllValues, ForAnyValue
	ifExists bool
	key      string // in the form that Keys expects
	values   []value
}

// value is one value of a condition, parsed according to its kind.
type value struct {
	text    string // a pattern for like and for variables
	number  float64
	at      time.Time
	network netip.Prefix
}

// value parses a value of the document. ok is false if it is not valid for this kind.
func (p *parser) value(op operator, s string) (v value, ok bool) {
	switch op.kind {
	case number:
		n, err := strconv.ParseFloat(s, 64)
		return value{number: n}, err == nil
	case date:
		t, ok := parseTime(s)
		return value{at: t}, ok
	case boolean:
		return value{text: s}, strings.EqualFold(s, "true") || strings.EqualFold(s, "false")
	case binary:
		_, err := base64.StdEncoding.DecodeString(s)
		return value{text: s}, err == nil
	case address:
		n, ok := parseNetwork(s)
		return value{network: n}, ok
	}
	v.text, ok = p.compile(s, op.test == like)
	return v, ok
}

func parseTime(s string) (time.Time, bool) {
	for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04:05", "2006-01-02T15:04Z07:00", "2006-01-02"} {
		if t, err := time.Parse(layout, s); err == nil {
			return t, true
		}
	}
	n, err := strconv.ParseInt(s, 10, 64)
	return time.Unix(n, 0), err == nil
}

func parseNetwork(s string) (netip.Prefix, bool) {
	if strings.IndexByte(s, '/') >= 0 {
		n, err := netip.ParsePrefix(s)
		return n.Masked(), err == nil
	}
	a, err := netip.ParseAddr(s)
	if err != nil {
		return netip.Prefix{}, false
	}
	return netip.PrefixFrom(a, a.BitLen()), true
}

// outcome is the result of comparing one value of a request with those of a condition.
type outcome uint8

const (
	no outcome = iota
	yes
	senseless // the request's value is not valid for this kind
)

// holds reports whether the condition is met. It returns unsure if the request's value is not valid.
func (c *condition) holds(e *evaluation, unsure bool) bool {
	return c.meets(e, e.values(c.key), unsure)
}

// protects reports whether a Deny refers to the existing tags of the object, for an action that does not support them.
// Previous cairn versions denied such requests, for example to overwrite or delete an object. Objects that such a
// policy protects must remain protected.
func (c *condition) protects(e *evaluation) bool {
	return strings.HasPrefix(c.key, "s3:existingobjecttag/") && bytes.HasPrefix(e.action, []byte("s3:")) && !e.hasKey(c.key) && c.meets(e, e.given(c.key), true)
}

// meets is holds for the given values of the key.
func (c *condition) meets(e *evaluation, values []string, unsure bool) bool {
	if c.test == isNull {
		for i := range c.values {
			if strings.EqualFold(c.values[i].text, "true") == (len(values) == 0) {
				return true
			}
		}
		return false
	}
	if len(values) == 0 {
		return c.ifExists || c.all || c.negate && !c.any
	}
	met, all := false, true
	for _, v := range values {
		switch one := c.compare(e, v); {
		case one == senseless:
			return unsure
		case (one == yes) != c.negate:
			met = true
		default:
			all = false
		}
	}
	if c.all || c.negate && !c.any { // a negated operator is met if no value is among those in the condition
		return all
	}
	return met
}

// compare reports whether a value of the request is among those of the condition, ignoring negation.
func (c *condition) compare(e *evaluation, s string) outcome {
	if !e.spend(len(s)) {
		return senseless
	}
	got, ok := c.read(s)
	if !ok {
		return senseless
	}
	for i := range c.values {
		if !e.spend(1 + len(c.values[i].text)) {
			break
		}
		if c.one(e, &c.values[i], s, &got) {
			return yes
		}
	}
	return no
}

func (c *condition) read(s string) (v value, ok bool) {
	switch c.kind {
	case number:
		n, err := strconv.ParseFloat(s, 64)
		return value{number: n}, err == nil && !math.IsNaN(n) // ParseFloat accepts "NaN", which has no order
	case date:
		v.at, ok = parseTime(s)
		return v, ok
	case address:
		v.network, ok = parseNetwork(s)
		return v, ok
	}
	return v, true
}

func (c *condition) one(e *evaluation, want *value, s string, got *value) bool {
	switch c.kind {
	case number:
		return !math.IsNaN(want.number) && c.ordered(cmp.Compare(got.number, want.number)) // a stored policy may have it
	case date:
		return c.ordered(got.at.Compare(want.at))
	case address:
		return want.network.Contains(got.network.Addr().Unmap())
	}
	if hasVariable(want.text) {
		var buf [filledBytes]byte
		pattern, ok := e.fill(buf[:0], want.text, len(s))
		return ok && c.text(e, pattern, s)
	}
	return c.text(e, []byte(want.text), s)
}

func (c *condition) text(e *evaluation, pattern []byte, s string) bool {
	switch {
	case c.kind == arn:
		return e.matchARN(pattern, []byte(s))
	case c.test == like:
		return e.match(pattern, []byte(s))
	case c.test == equalsFold:
		return bytes.EqualFold(pattern, []byte(s))
	}
	return string(pattern) == s
}

func (c *condition) ordered(sign int) bool {
	switch c.test {
	case less:
		return sign < 0
	case lessEquals:
		return sign <= 0
	case greater:
		return sign > 0
	case greaterEquals:
		return sign >= 0
	}
	return sign == 0
}
