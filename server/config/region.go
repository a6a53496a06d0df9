package config

// AcceptsAnyRegion reports whether clients may sign for any region, because the operator has set none.
func (c *Config) AcceptsAnyRegion() bool { return !c.RegionSet && c.Region == Default().Region }
