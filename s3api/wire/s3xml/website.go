package s3xml

// WebsiteRulesMax is the maximum number of routing rules in a WebsiteConfiguration.
const WebsiteRulesMax = 50

// Website specifies how a bucket responds to browsers. It is stored with the bucket as JSON. Package website checks
// that its parts are consistent.
type Website struct {
	RedirectAll *WebsiteRedirect `json:"redirect_all,omitempty"` // every request, with only Host and Protocol
	Index       *string          `json:"index,omitempty"`        // appended to "" and "folder/"
	Error       *string          `json:"error,omitempty"`        // key of the object that is returned with errors
	Rules       []WebsiteRule    `json:"rules,omitempty"`        // the first matching rule applies
}

// WebsiteRule redirects some requests.
type WebsiteRule struct {
	If   *WebsiteCondition `json:"if,omitempty"` // nil: always
	Then WebsiteRedirect   `json:"then"`
}

// WebsiteCondition is true if all its fields match.
type WebsiteCondition struct {
	KeyPrefix *string `json:"key_prefix,omitempty"`
	ErrorCode *string `json:"error_code,omitempty"` // HTTP status that the request would return
}

// WebsiteRedirect is the target of a redirect. For fields that are nil, the target has the value of the request.
type WebsiteRedirect struct {
	Host          *string `json:"host,omitempty"`
	Protocol      *string `json:"protocol,omitempty"`
	Code          *string `json:"code,omitempty"`           // HTTP status of the response
	ReplacePrefix *string `json:"replace_prefix,omitempty"` // replaces the condition's KeyPrefix
	ReplaceKey    *string `json:"replace_key,omitempty"`
}

// textElement is an element with text that may be absent.
type textElement struct {
	name string
	text **string
}

func (c *Website) redirectAll() []textElement {
	return []textElement{{"HostName", &c.RedirectAll.Host}, {"Protocol", &c.RedirectAll.Protocol}}
}

func (c *WebsiteCondition) elements() []textElement {
	return []textElement{{"HttpErrorCodeReturnedEquals", &c.ErrorCode}, {"KeyPrefixEquals", &c.KeyPrefix}}
}

func (r *WebsiteRedirect) elements() []textElement {
	return []textElement{{"HostName", &r.Host}, {"HttpRedirectCode", &r.Code}, {"Protocol", &r.Protocol}, {"ReplaceKeyPrefixWith", &r.ReplacePrefix}, {"ReplaceKeyWith", &r.ReplaceKey}}
}

// ParseWebsite reads a WebsiteConfiguration and checks only its form. Errors: *SyntaxError; *TooMany rules.
func ParseWebsite(b []byte) (*Website, error) {
	c := &Website{}
	err := document(b, "WebsiteConfiguration", func(r *Reader, name string) error {
		switch name {
		case "RedirectAllRequestsTo":
			c.RedirectAll = &WebsiteRedirect{}
			return texts(r, c.redirectAll())
		case "IndexDocument":
			return texts(r, []textElement{{"Suffix", &c.Index}})
		case "ErrorDocument":
			err := texts(r, []textElement{{"Key", &c.Error}})
			if err == nil && c.Error == nil {
				err = r.fail("an ErrorDocument without a Key")
			}
			return err
		case "RoutingRules":
			return eachChildOf(r, func(name string) bool { return name == "RoutingRule" }, func(r *Reader, name string) error {
				if name != "RoutingRule" {
					return r.unknown(name)
				}
				if len(c.Rules) == WebsiteRulesMax {
					return &TooMany{"RoutingRule", WebsiteRulesMax}
				}
				rule, err := parseWebsiteRule(r)
				c.Rules = append(c.Rules, rule)
				return err
			})
		}
		return r.unknown(name)
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

func parseWebsiteRule(r *Reader) (rule WebsiteRule, err error) {
	redirects := false
	err = eachChild(r, func(r *Reader, name string) error {
		switch name {
		case "Condition":
			rule.If = &WebsiteCondition{}
			return texts(r, rule.If.elements())
		case "Redirect":
			redirects = true
			return texts(r, rule.Then.elements())
		}
		return r.unknown(name)
	})
	if err == nil && (!redirects || rule.Then == WebsiteRedirect{}) {
		err = r.fail("a RoutingRule without a Redirect that says something")
	}
	return rule, err
}

// texts reads the children of the innermost open element, and leaves it. The children must be known elements with text.
func texts(r *Reader, known []textElement) error {
	return eachChild(r, func(r *Reader, name string) error {
		for _, e := range known {
			if e.name == name {
				s, err := r.Text()
				*e.text = &s
				return err
			}
		}
		return r.unknown(name)
	})
}

// Website writes the content of a WebsiteConfiguration.
func (w *Writer) Website(c *Website) {
	if c.RedirectAll != nil {
		w.texts("RedirectAllRequestsTo", c.redirectAll())
	}
	if c.Index != nil {
		w.texts("IndexDocument", []textElement{{"Suffix", &c.Index}})
	}
	if c.Error != nil {
		w.texts("ErrorDocument", []textElement{{"Key", &c.Error}})
	}
	if len(c.Rules) == 0 {
		return
	}
	w.Open("RoutingRules")
	for i := range c.Rules {
		rule := &c.Rules[i]
		w.Open("RoutingRule")
		if rule.If != nil {
			w.texts("Condition", rule.If.elements())
		}
		w.texts("Redirect", rule.Then.elements())
		w.Close("RoutingRule")
	}
	w.Close("RoutingRules")
}

func (w *Writer) texts(tag string, elements []textElement) {
	w.Open(tag)
	for _, e := range elements {
		if *e.text != nil {
			w.Text(e.name, **e.text)
		}
	}
	w.Close(tag)
}
