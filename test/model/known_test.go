//go:build integration

package model

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const knownFailuresFile = "known_failures.txt"

// knownFailure is an entry of knownFailuresFile, which explains the format.
type knownFailure struct {
	name   string
	checks []Check
	needs  [][]string // of each list, the history has one operation or layout
	detail *regexp.Regexp
	script *Script // nil: there is none
}

func parseKnownFailures(text string) (all []knownFailure, err error) {
	for _, block := range strings.Split("\n"+text, "\n== ")[1:] {
		title, body, _ := strings.Cut(block, "\n")
		k := knownFailure{name: strings.TrimSuffix(strings.Fields(title)[0], ":")}
		var script strings.Builder
		for line := range strings.Lines(body) {
			switch field, value, _ := strings.Cut(strings.TrimSpace(line), ": "); field {
			case "checks":
				for check := range strings.FieldsSeq(value) {
					k.checks = append(k.checks, Check(check))
				}
			case "needs":
				for alternatives := range strings.FieldsSeq(value) {
					k.needs = append(k.needs, strings.Split(alternatives, "|"))
				}
			case "detail":
				if k.detail, err = regexp.Compile(value); err != nil {
					return nil, fmt.Errorf("the detail of %s is invalid: %w", k.name, err)
				}
			default:
				script.WriteString(line)
			}
		}
		if len(k.checks) == 0 || len(k.needs) == 0 && k.detail == nil {
			return nil, fmt.Errorf("%s would excuse too much: give it checks, and needs or a detail", k.name)
		}
		if strings.Contains("\n"+script.String(), "\nsite ") {
			s, err := ParseScript(script.String())
			if err != nil {
				return nil, fmt.Errorf("the script of %s is invalid: %w", k.name, err)
			}
			k.script = &s
		}
		all = append(all, k)
	}
	return all, nil
}

func loadKnownFailures(t *testing.T) []knownFailure {
	t.Helper()
	text, err := os.ReadFile(knownFailuresFile)
	if err != nil {
		t.Fatal(err)
	}
	all, err := parseKnownFailures(string(text))
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// oldFormat is the trait of a history that begins with an older format.
const oldFormat = "old-format"

// traits returns the words that the field "needs" can name.
func traits(s Script) []string {
	words := operationsIn(s)
	for _, site := range s.Sites {
		if words = append(words, site.Layout); site.Format < newestFormat {
			words = append(words, oldFormat)
		}
	}
	return words
}

func (k *knownFailure) explains(f finding) bool {
	has := traits(f.script)
	for _, alternatives := range k.needs {
		if !slices.ContainsFunc(alternatives, func(word string) bool { return slices.Contains(has, word) }) {
			return false
		}
	}
	return slices.Contains(k.checks, f.Check) && (k.detail == nil || k.detail.MatchString(f.Detail))
}

// explanation returns the name of the first known failure that fits, or "".
func explanation(all []knownFailure, f finding) string {
	for _, k := range all {
		if k.explains(f) {
			return k.name
		}
	}
	return ""
}
