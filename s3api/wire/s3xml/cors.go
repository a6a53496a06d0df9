package s3xml

import "strconv"

// CORSRulesMax is the maximum number of rules in a CORSConfiguration.
const CORSRulesMax = 100

// CORSRule specifies which requests pages of other origins can send, and what they can read of the responses. It is
// stored with the bucket as JSON.
type CORSRule struct {
	ID      string   `json:"id,omitempty"`
	Headers []string `json:"headers,omitempty"` // allowed in requests; each may have one *
	Methods []string `json:"methods"`           // at least one
	Origins []string `json:"origins"`           // at least one; each may have one *
	Expose  []string `json:"expose,omitempty"`  // response headers that pages can read
	MaxAge  *int32   `json:"max_age,omitempty"` // seconds for which a browser can cache the response to its preflight request
}

// corsNames are the elements of a rule, in the order in which S3 writes them.
var corsNames = [...]string{"AllowedHeader", "AllowedMethod", "AllowedOrigin", "ExposeHeader"}

func (c *CORSRule) lists() [4]*[]string {
	return [...]*[]string{&c.Headers, &c.Methods, &c.Origins, &c.Expose}
}

// ParseCORS reads a CORSConfiguration and checks its form, but not whether the methods exist or what the wildcards
// mean. Errors: *SyntaxError; *TooMany rules.
func ParseCORS(b []byte) (rules []CORSRule, err error) {
	r := NewReader(b)
	if err := r.Root("CORSConfiguration"); err != nil {
		return nil, err
	}
	err = eachChildOf(r, func(name string) bool { return name == "CORSRule" }, func(r *Reader, name string) error {
		if name != "CORSRule" {
			return r.unknown(name)
		}
		if len(rules) == CORSRulesMax {
			return &TooMany{"CORSRule", CORSRulesMax}
		}
		rule, err := parseCORSRule(r)
		rules = append(rules, rule)
		return err
	})
	if err == nil {
		err = r.End()
	}
	if err == nil && len(rules) == 0 {
		err = &SyntaxError{Offset: len(b), Detail: "no CORSRule"}
	}
	return rules, err
}

func parseCORSRule(r *Reader) (rule CORSRule, err error) {
	lists := rule.lists()
	err = eachChildOf(r, func(name string) bool { return name != "ID" && name != "MaxAgeSeconds" }, func(r *Reader, name string) error {
		s, err := word(r)
		if err != nil {
			return err
		}
		switch name {
		case "ID":
			rule.ID = s
			return nil
		case "MaxAgeSeconds":
			n, err := strconv.ParseInt(s, 10, 32)
			if err != nil {
				return r.fail("MaxAgeSeconds is %q", s)
			}
			age := int32(n)
			rule.MaxAge = &age
			return nil
		}
		for i, known := range corsNames {
			if name == known && (s != "" || name == "AllowedOrigin") {
				*lists[i] = append(*lists[i], s)
				return nil
			}
		}
		return r.invalid(name, s, corsNames[:]...)
	})
	if err == nil && (len(rule.Methods) == 0 || len(rule.Origins) == 0) {
		err = r.fail("a rule without AllowedMethod or AllowedOrigin")
	}
	return rule, err
}

// CORS writes the rules of a CORSConfiguration.
func (w *Writer) CORS(rules []CORSRule) {
	for i := range rules {
		rule := &rules[i]
		w.Open("CORSRule")
		if rule.ID != "" {
			w.Text("ID", rule.ID)
		}
		for i, list := range rule.lists() {
			for _, s := range *list {
				w.Text(corsNames[i], s)
			}
		}
		if rule.MaxAge != nil {
			w.Int("MaxAgeSeconds", int64(*rule.MaxAge))
		}
		w.Close("CORSRule")
	}
}
