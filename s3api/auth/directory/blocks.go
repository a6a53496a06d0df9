package directory

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-ldap/ldap/v3"

	"cairn/s3api/auth/iam"
)

const lastLoginAttribute = "lastLoginTime" // of the Account Policy plugin of 389 Directory Server

// blockRule is an attribute that disables an account, or one that ends it at a time.
type blockRule struct {
	attribute string
	disables  func(value string) bool
	end       func(value string) (at time.Time, set bool)
	computed  bool // it can vanish from an unchanged entry
	required  bool // the state of an entry without it is unknown
}

// blockRules returns the rules of all products, those that disable first. Lockouts after wrong passwords are not among
// them. Otherwise, a stranger could stop the programs of any user.
func (c *Conn) blockRules() []blockRule {
	const accountDisable, ticksPerSecond, secondsFrom1601, secondsPerDay = 2, 10_000_000, 11_644_473_600, 86_400
	l := c.settings
	rules := []blockRule{
		{attribute: "userAccountControl", computed: true, required: l.ActiveDirectory,
			disables: func(v string) bool { return number(v)&accountDisable != 0 }},
		{attribute: "nsAccountLock", computed: true, disables: func(v string) bool { return strings.EqualFold(v, "true") }},
		{attribute: "ak-active", computed: true, disables: func(v string) bool { return strings.EqualFold(v, "false") }},
		{attribute: "pwdAccountLockedTime", disables: func(v string) bool { return strings.HasPrefix(v, "00000101") }},
		{attribute: "accountExpires", end: func(v string) (time.Time, bool) {
			return time.Unix(number(v)/ticksPerSecond-secondsFrom1601, 0), number(v) > 0
		}},
		{attribute: "shadowExpire", end: func(v string) (time.Time, bool) {
			return time.Unix(min(number(v), math.MaxInt32)*secondsPerDay, 0), number(v) > 0
		}},
		{attribute: "pwdEndTime", end: generalizedTime},
		{attribute: "krbPrincipalExpiration", end: generalizedTime},
	}
	if l.ExpiryAttribute != nil {
		rules = append(rules, blockRule{attribute: *l.ExpiryAttribute, end: generalizedTime})
	}
	if l.InactiveDays != nil {
		rules = append(rules, blockRule{attribute: lastLoginAttribute, end: func(v string) (time.Time, bool) {
			at, set := generalizedTime(v)
			return at.AddDate(0, 0, *l.InactiveDays), set
		}})
	}
	return rules
}

// generalizedTime parses a time of RFC 4517, in which minutes and seconds are optional.
func generalizedTime(value string) (time.Time, bool) {
	for _, layout := range []string{"20060102150405Z0700", "200601021504Z0700", "2006010215Z0700"} {
		if at, err := time.Parse(layout, value); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

func number(value string) int64 {
	n, _ := strconv.ParseInt(value, 10, 64) // 0 if it is missing
	return n
}

// setBlock applies the rules to an entry. The earliest expiry counts.
func (c *Conn) setBlock(u *iam.LDAPEntry, e *ldap.Entry) error {
	var end time.Time
	var attribute string
	for _, rule := range c.blockRules() {
		switch value := e.GetEqualFoldAttributeValue(rule.attribute); {
		case value == "" && rule.required:
			return unavailable("the service account cannot read %s of %s", rule.attribute, e.DN)
		case value == "":
		case rule.end != nil:
			if at, set := rule.end(value); set && (attribute == "" || at.Before(end)) {
				end, attribute = at, rule.attribute
			}
		case rule.disables(value):
			if u.Blocked = blockedDisabled; !rule.computed {
				u.BlockedBy = rule.attribute
			}
			return nil
		}
	}
	if attribute != "" && (c.proven.Reached(end) || !end.After(c.now)) {
		// The node's clock may be ahead, so only the store's time ends sessions permanently.
		u.Blocked, u.BlockedBy, u.Provisional = blockedExpired, attribute, !c.proven.Reached(end)
	}
	return nil
}

// testBlockRules says which of their attributes some user shows. LDAP does not distinguish a hidden attribute from one
// that is not set, so only those that the settings ask for must be there.
func (c *Conn) testBlockRules() (string, error) {
	l := c.settings
	var seen []string
	for _, rule := range c.blockRules() {
		value := c.sampleValue(rule.attribute)
		if value != "" && !slices.Contains(seen, rule.attribute) {
			seen = append(seen, rule.attribute)
		}
		chosen := rule.attribute == lastLoginAttribute || l.ExpiryAttribute != nil && rule.attribute == *l.ExpiryAttribute
		if _, isTime := generalizedTime(value); chosen && !isTime {
			return "", fmt.Errorf("the service account sees no user with a time such as 20300101000000Z in %s", rule.attribute)
		}
	}
	text := "attributes that are set and readable: " + cmp.Or(strings.Join(seen, ", "), "none")
	if l.InactiveDays == nil && (c.sampleValue(lastLoginAttribute) != "" || c.idAttribute() == "nsUniqueId") {
		text += ". If the server locks inactive accounts, add --inactive-days"
	}
	return text, nil
}

// sampleValue returns an attribute of any user who has it, or "".
func (c *Conn) sampleValue(attribute string) string {
	// The limits cause errors. Most of these attributes have no index, so a large directory may reach the time limit.
	result, _ := c.ldap.Search(&ldap.SearchRequest{BaseDN: c.settings.UserBase, Scope: ldap.ScopeWholeSubtree, SizeLimit: 1, TimeLimit: 1,
		Filter: "(&" + c.settings.UserFilter + "(" + attribute + "=*))", Attributes: []string{attribute}})
	if result == nil || len(result.Entries) == 0 {
		return ""
	}
	return result.Entries[0].GetEqualFoldAttributeValue(attribute)
}
