package cli

import (
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

func TestNoCommandDropsARepeatedValue(t *testing.T) {
	tier.CI(t)
	for line, want := range map[string]bool{
		"bucket purge b --key a --key b": true, "bucket restore b --at now --prefix a --prefix=b": true,
		"replication failover b --to east --to west": true, "bucket purge b --key a --yes --yes": false,
		"bucket purge b --all --data-dir a --data-dir b": false, "cluster leave --zone a --zone b": true,
		"user create x --bucket a --bucket b --read-only": false, "user create x --bucket a --prefix a --prefix b --read-only": true,
		"limits set --bucket a --bucket b --size 1T": true, "audit find --bucket a --bucket b": true,
	} {
		parser, err := newParser(t.Context(), Deps{}, &commands{})
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := parser.Parse(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		if err := rejectRepeated(parsed); (err != nil) != want {
			t.Errorf("%s: got %v, want an error: %v", line, err, want)
		}
	}
}

func TestServerDropsNoFileToApply(t *testing.T) {
	newSession(t).want(ExitUsage, "server --apply a.yaml --apply b.yaml", "takes only one value")
}
