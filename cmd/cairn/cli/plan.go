package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"cairn/server/config"
	"cairn/server/overview"
	"cairn/server/status"
)

type planCmd struct {
	Drives []string `arg:"" name:"size" help:"The size of each drive. NAME= before a size begins another machine."`
	JSON   bool     `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (planCmd) Help() string {
	return `Needs no server. Each machine is assumed to be a zone of its own. 4T means 4 TiB; a disk that is sold as 4 TB is 4TB. The result is for large STANDARD objects, before reserves and metadata.

    cairn plan 4TB 4TB 8TB
    cairn plan a=4TB,4TB b=8TB c=8TB`
}

// Run is called by kong.
func (p *planCmd) Run(d Deps) error {
	machines, err := parseMachines(strings.Join(p.Drives, " "))
	if err != nil {
		return usage(err)
	}
	prediction, err := overview.Predict(machines)
	if err != nil {
		return err
	}
	if p.JSON {
		return json.NewEncoder(d.Stdout).Encode(prediction)
	}
	prediction.Print(d.Stdout)
	return nil
}

// Limits of the input. They keep the command fast, and the sum of the sizes within 63 bits.
const (
	planDrivesMax     = 1000
	planDriveBytesMin = 1 << 20
	planDriveBytesMax = 4 << 50
)

// parseMachines parses sizes such as "4T 3,6 TiB" or "a=4T,4T b=8T". A comma between digits is a decimal comma.
func parseMachines(text string) (machines []overview.Machine, err error) {
	drive := regexp.MustCompile(`^(?:([\w.-]+)=\s*)?(\d+(?:[.,]\d+)?\s*[A-Za-z]+)(?:[\s,]+|$)`)
	thousands := regexp.MustCompile(`,\d{3}\D`)
	for rest, n := strings.TrimSpace(text), 0; rest != "" || n == 0; n++ {
		if n == planDrivesMax {
			return nil, fmt.Errorf("specify at most %d drives", planDrivesMax)
		}
		match := drive.FindStringSubmatch(rest)
		if match == nil {
			return nil, fmt.Errorf("%.40q does not begin with the size of a drive: write a number with a unit, such as 4TB or 3.6TiB", rest)
		}
		rest = rest[len(match[0]):]
		name, written := match[1], match[2]
		if thousands.MatchString(written) {
			return nil, fmt.Errorf("the comma in %.40q is ambiguous: leave it out, or use a decimal point", written)
		}
		var size config.Size
		if err := size.UnmarshalText([]byte(strings.ReplaceAll(written, ",", "."))); err != nil {
			return nil, err
		}
		switch {
		case size < planDriveBytesMin || size > planDriveBytesMax:
			return nil, fmt.Errorf("%.40q cannot be the size of a drive: use %s to %s", written, status.Bytes(planDriveBytesMin), status.Bytes(planDriveBytesMax))
		case slices.ContainsFunc(machines, func(m overview.Machine) bool { return m.Name == name }):
			return nil, fmt.Errorf("machine %.40q occurs twice: list its drives together, as in a=4TB,4TB", name)
		case name != "" || n == 0:
			machines = append(machines, overview.Machine{Name: cmp.Or(name, "machine-1")})
		}
		last := &machines[len(machines)-1]
		last.Sizes = append(last.Sizes, int64(size))
	}
	return machines, nil
}
