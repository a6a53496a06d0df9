package cli

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"cairn/cmd/cairn/cli/show"
	"cairn/server/config"
	"cairn/server/status"
	"cairn/server/status/overview"
	"cairn/storage/base/terminal"
	"cairn/storage/topology"
)

type planCmd struct {
	Drives []string `arg:"" name:"size" help:"The size of each drive, optionally with its label, as in 2TB:ssd. NAME= before a size begins another machine. NAME=witness is a machine that stores only metadata."`
	Zones  bool     `name:"zones" help:"Make each machine a zone of its own."`
	Level  string   `name:"level" default:"auto" placeholder:"LEVEL" help:"The protection level, as for 'cairn protect' (default auto)."`
	Media  string   `name:"media" placeholder:"LIST" help:"The media of the storage classes, as for 'cairn media', with commas."`
	JSON   bool     `name:"json" help:"Print JSON, for programs."`
}

// Help is shown under the usage line.
func (planCmd) Help() string {
	return `Needs no server. All machines are in one zone, unless you add --zones. 4T means 4 TiB; a disk that is sold as 4 TB is 4TB. The result is for large STANDARD objects, before reserves and metadata.

    cairn plan 4TB 4TB 8TB
    cairn plan a=4TB,4TB b=8TB c=8TB
    cairn plan a=4TB b=4TB w=witness
    cairn plan --level drives=2 4TB 4TB 4TB 4TB 4TB
    cairn plan --level drives=1 --media hdd,STANDARD=ssd 2TB:ssd 2TB:ssd 16TB:hdd 16TB:hdd 16TB:hdd`
}

// Run is called by kong.
func (p *planCmd) Run(d Deps) error {
	machines, err := parseMachines(strings.Join(p.Drives, " "))
	if err != nil {
		return usage(err)
	}
	level, err := topology.ParseLevel(p.Level)
	if err != nil {
		return usage(err)
	}
	for i := range machines {
		if machines[i].Zone = "a"; p.Zones {
			machines[i].Zone = topology.Zone(machines[i].Name)
		}
	}
	media, err := overview.ParseAssignment(p.Media)
	if err != nil {
		return usage(err)
	}
	prediction, err := overview.Predict(machines, level, media)
	if err != nil {
		return usage(err)
	}
	if p.JSON {
		return terminal.NewEncoder(d.Stdout).Encode(prediction)
	}
	show.Prediction(d.Stdout, &prediction)
	return nil
}

// Limits of the input. They keep the command fast, and the sum of the sizes within 63 bits.
const (
	planDrivesMax     = 1000
	planDriveBytesMin = 1 << 20
	planDriveBytesMax = 4 << 50
)

// parseMachines parses sizes such as "4T 3,6 TiB" or "a=4T,4T w=witness". A comma between digits is a decimal comma.
func parseMachines(text string) (machines []overview.Machine, err error) {
	drive := regexp.MustCompile(`^(?:([\w.-]+)=\s*)?(\d+(?:[.,]\d+)?\s*[A-Za-z]+|witness)(?::(\w+))?(?:[\s,]+|$)`)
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
		name, written, label := match[1], match[2], match[3]
		switch witness := written == "witness"; {
		case slices.ContainsFunc(machines, func(m overview.Machine) bool { return m.Name == name }):
			return nil, fmt.Errorf("machine %.40q occurs twice: list its drives together, as in a=4TB,4TB", name)
		case !topology.Label(label).Valid():
			return nil, fmt.Errorf("%.40q is not a label: use ssd, hdd, cold or meta", label)
		case name == "" && (witness || n > 0 && machines[len(machines)-1].Witness):
			return nil, errors.New("a witness is a machine of its own without other drives: write a=4TB b=4TB w=witness")
		case witness:
			machines = append(machines, overview.Machine{Name: name, Witness: true})
			continue
		}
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
		case name != "" || n == 0:
			machines = append(machines, overview.Machine{Name: cmp.Or(name, "machine-1")})
		}
		last := &machines[len(machines)-1]
		last.Sizes, last.Labels = append(last.Sizes, int64(size)), append(last.Labels, label)
	}
	return machines, nil
}
