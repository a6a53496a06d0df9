package config

import (
	"reflect"
	"strings"
	"testing"
)

func TestEverySettingThatMustBeEqualIsCompared(t *testing.T) {
	c := Default()
	for field := range reflect.TypeFor[Config]().Fields() {
		name := field.Tag.Get("name")
		_, compared := c.Shared()[name]
		// Nodes that disagree on TLS cannot connect, and say so.
		if strings.Contains(field.Tag.Get("help"), "same value on every node") && !compared && name != "cluster-plaintext" {
			t.Errorf("want --%s in Config.Shared", name)
		}
	}
}
