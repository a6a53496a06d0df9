package s3xml

import (
	"strings"
	"testing"
)

const website = `<IndexDocument><Suffix>index.html</Suffix></IndexDocument><ErrorDocument><Key>&lt;lost&gt;.html</Key></ErrorDocument>` +
	`<RoutingRules><RoutingRule><Condition><HttpErrorCodeReturnedEquals>404</HttpErrorCodeReturnedEquals><KeyPrefixEquals></KeyPrefixEquals></Condition>` +
	`<Redirect><HostName>h</HostName><HttpRedirectCode>302</HttpRedirectCode><Protocol>https</Protocol><ReplaceKeyPrefixWith></ReplaceKeyPrefixWith></Redirect></RoutingRule>` +
	`<RoutingRule><Redirect><ReplaceKeyWith>k</ReplaceKeyWith></Redirect></RoutingRule></RoutingRules>`

// TestWebsite checks that a configuration is written as it was read. An element without text differs from an absent
// one.
func TestWebsite(t *testing.T) {
	for _, inner := range []string{website, "", `<RedirectAllRequestsTo><HostName>example.com</HostName></RedirectAllRequestsTo>`} {
		c, err := ParseWebsite([]byte("<WebsiteConfiguration>" + inner + "</WebsiteConfiguration>"))
		if err != nil {
			t.Fatal(err)
		}
		var w Writer
		if w.Website(c); string(w.B) != inner {
			t.Errorf("%s\nbecame\n%s", inner, w.B)
		}
	}
	const rule = "<RoutingRule><Redirect><ReplaceKeyWith>k</ReplaceKeyWith></Redirect></RoutingRule>"
	for inner, want := range map[string]string{
		"<Index/>": `unknown element "Index"`,
		"<IndexDocument><Key>k</Key></IndexDocument>":                                                             `unknown element "Key"`,
		"<IndexDocument><Suffix>a</Suffix><Suffix>b</Suffix></IndexDocument>":                                     "appears twice",
		"<RoutingRules><RoutingRule/></RoutingRules>":                                                             "without a Redirect",
		"<RoutingRules><RoutingRule><Redirect/></RoutingRule></RoutingRules>":                                     "without a Redirect",
		"<RoutingRules><Rule/></RoutingRules>":                                                                    `unknown element "Rule"`,
		"<RoutingRules><RoutingRule><Redirect><Key>k</Key></Redirect></RoutingRule></RoutingRules>":               `unknown element "Key"`,
		"<RedirectAllRequestsTo><HostName>h</HostName><ReplaceKeyWith>k</ReplaceKeyWith></RedirectAllRequestsTo>": `unknown element "ReplaceKeyWith"`,
		"<RoutingRules>" + strings.Repeat(rule, WebsiteRulesMax+1) + "</RoutingRules>":                            "more than 50",
	} {
		if _, err := ParseWebsite([]byte("<WebsiteConfiguration>" + inner + "</WebsiteConfiguration>")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200s: %v, want %s", inner, err, want)
		}
	}
	if _, err := ParseWebsite([]byte("<WebsiteConfiguration><RoutingRules>" + strings.Repeat(rule, WebsiteRulesMax) + "</RoutingRules></WebsiteConfiguration>")); err != nil {
		t.Error(err)
	}
}
