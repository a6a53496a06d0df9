//go:build !purego

package widegcm

import (
	"encoding/hex"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"cairn/test/testkit/tier"
)

// assembled is a function in the listing of the assembler.
type assembled struct {
	code         []byte
	instructions map[int]string // by their offset in code
}

// assemble returns the package's assembly functions by name.
func assemble(t *testing.T) map[string]*assembled {
	listing, err := exec.CommandContext(t.Context(), "go", "build", "-asmflags=-S", ".").CombinedOutput()
	if err != nil {
		t.Fatalf("go build: %v\n%s", err, listing)
	}
	var (
		symbol      = regexp.MustCompile(`^(?:\S+\.)?(\S+) (S[A-Z]+) `)
		instruction = regexp.MustCompile(`^\t0x[0-9a-f]{4} (\d{5}) \(.*?\)\t(.*)`)
		dump        = regexp.MustCompile(`^\t0x[0-9a-f]{4}((?: [0-9a-f]{2}){1,16})  `)
	)
	functions := map[string]*assembled{}
	var current *assembled
	for line := range strings.Lines(string(listing)) {
		if m := symbol.FindStringSubmatch(line); m != nil {
			current = &assembled{instructions: map[int]string{}}
			if m[2] == "STEXT" {
				functions[m[1]] = current
			}
		} else if m := instruction.FindStringSubmatch(line); m != nil {
			offset, _ := strconv.Atoi(m[1])     // the expression has checked the digits
			current.instructions[offset] = m[2] // replaces a directive, which has no code
		} else if m := dump.FindStringSubmatch(line); m != nil {
			code, _ := hex.DecodeString(strings.ReplaceAll(m[1], " ", ""))
			current.code = append(current.code, code...)
		}
	}
	return functions
}

// A processor with AVX-512 would run such an instruction without complaint, so this test reads the machine code.
func TestOnlyTheLoopsOf512BitsNeedAVX512(t *testing.T) {
	tier.CI(t)
	const evexPrefix = 0x62
	functions := assemble(t)
	for _, name := range []string{"substitute", "cryptGroups256", "hashGroups256", "cryptAndHashGroups256", "cryptAndHashGroups512"} {
		if functions[name] == nil || len(functions[name].instructions) == 0 {
			t.Errorf("the listing lacks %s", name)
		}
	}
	for name, f := range functions {
		var found []string
		for offset, text := range f.instructions {
			usesMasks := strings.HasPrefix(text, "K") // only these instructions of AVX-512 have no EVEX prefix
			if f.code[offset] == evexPrefix || usesMasks {
				found = append(found, text)
			}
		}
		if want := strings.HasSuffix(name, "512"); (len(found) > 0) != want {
			t.Errorf("%s has the instructions %q of AVX-512, want some: %v", name, found, want)
		}
	}
}
