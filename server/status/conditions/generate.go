package conditions

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"cairn/server/status"
)

// PrometheusRules returns packaging/monitoring/prometheus-rules.yaml.
func PrometheusRules() string {
	var b strings.Builder
	b.WriteString(
		`# Alerts for Prometheus, generated from the table in server/status/conditions.
# They report the same as 'cairn alarms': use them if you have an Alertmanager already.
# Every node reports the whole store, so the worst report counts. If the job is not named "cairn", change it in CairnDown.
groups:
  - name: cairn
    rules:
`,
	)
	for _, r := range Table() {
		for _, rule := range r.Alerts() {
			fmt.Fprintf(&b, "      - alert: %s\n        expr: %s\n", rule.Alert, rule.Expr)
			if rule.For != "" {
				fmt.Fprintf(&b, "        for: %s\n", rule.For)
			}
			fmt.Fprintf(&b, "        labels: {severity: %s}\n        annotations:\n          summary: %s\n          action: %s\n", r.Severity, strconv.Quote(rule.Summary), strconv.Quote(rule.Action))
		}
	}
	return b.String()
}

// Alerts returns the Prometheus alerts of the row, with all fields set. Alerts without an expression of their own use
// the metric cairn_condition.
func (r *Row) Alerts() []Rule {
	if r.Severity == status.Notice {
		return nil
	}
	all := append([]Rule(nil), r.Rules...)
	if len(all) == 0 {
		all = []Rule{{}}
	}
	for i := range all {
		rule := &all[i]
		rule.Alert = cmp.Or(rule.Alert, "Cairn"+camel(r.Name))
		rule.Expr = cmp.Or(rule.Expr, fmt.Sprintf(`max by (job, subject) (cairn_condition{condition=%q}) > 0`, r.Name))
		if r.After > 0 {
			rule.For = cmp.Or(rule.For, duration(r.After))
		}
		if r.OfBucket {
			rule.Summary = cmp.Or(rule.Summary, fill(r.Title, "NAME")+"; 'cairn status' shows the name")
			rule.Action = cmp.Or(rule.Action, fill(r.Do, "NAME"))
		}
		rule.Summary = cmp.Or(rule.Summary, fill(r.Title, placeLabel))
		rule.Action = cmp.Or(rule.Action, fill(r.Do, placeLabel))
	}
	return all
}

// placeLabel is the name of an alert's subject in a Prometheus template.
const placeLabel = "{{ $labels.subject }}"

func camel(name string) (out string) {
	for word := range strings.SplitSeq(name, "-") {
		out += strings.ToUpper(word[:1]) + word[1:]
	}
	return out
}

func duration(d time.Duration) string {
	switch {
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d%time.Minute == 0:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return fmt.Sprintf("%ds", d/time.Second)
}

// Manual returns the generated part of docs/reference/alarms.md.
func Manual() string {
	var b strings.Builder
	rows := Table()
	slices.SortFunc(rows, func(a, b Row) int { return cmp.Compare(a.Name, b.Name) })
	for _, r := range rows {
		severity := camel(r.Severity)
		if r.After > 0 {
			severity += " after " + duration(r.After)
		}
		fmt.Fprintf(&b, "\n## %s\n\n**%s:** %s.", r.Name, severity, r.When)
		if r.Unready {
			b.WriteString(" `/health/ready` fails.")
		}
		for _, rule := range r.Alerts() {
			fmt.Fprintf(&b, " Prometheus: `%s`.", rule.Alert)
		}
		fmt.Fprintf(&b, "\n\n%s.\n", fill(r.Do, "NAME"))
	}
	return b.String()
}
