// The two balancers or HAProxy instances in front of the cluster.

package main

import (
	"fmt"
	"path/filepath"
	"strings"

	"launch"
)

// startProxies starts the system's proxies, if it has any, and sets c.endpoints.
func (c *cluster) startProxies() error {
	if c.system == etcdDirect {
		c.endpoints = c.Addresses()
		return nil
	}
	start := c.startHAProxy
	if c.system == synod {
		start = c.startBalancer
	}
	for i := range 2 {
		name := fmt.Sprint("proxy", i+1)
		address, err := start(name)
		if err != nil {
			return err
		}
		conn, err := c.dial(address)
		if err != nil {
			return err
		}
		if err := await(name, pollInterval, func() error {
			_, err := read(conn, keyPrefix, 0)
			return err
		}); err != nil {
			return err
		}
		c.endpoints = append(c.endpoints, address)
	}
	return nil
}

// startBalancer returns the address for clients.
func (c *cluster) startBalancer(name string) (string, error) {
	var flags []string
	if c.tls {
		flags = append(flags, "--backend-user="+rootUser+":"+rootUser)
	}
	balancer, err := c.StartBalancer(name, c.Addresses(), flags...)
	c.admins = append(c.admins, balancer.AdminGRPCAddress)
	return balancer.Address, err
}

// startHAProxy returns the address for clients.
func (c *cluster) startHAProxy(name string) (string, error) {
	var backends []string
	for _, m := range c.members {
		_, checkPort, _ := strings.Cut(m.MetricsAddress, ":")
		backends = append(backends, m.Address+" check port "+checkPort+" check-proto h1")
	}
	// HAProxy retries only connection failures, which is its default. Any other retry could apply a
	// write twice.
	return c.StartHAProxy(name, backends, "balance roundrobin", "retries 3", "option redispatch 1",
		"option httpchk GET /readyz", "timeout check 1s",
		"default-server inter 1s fastinter 250ms downinter 250ms fall 2 rise 2")
}

// setPolicy changes the policy of both balancers.
func (c *cluster) setPolicy(policy string) error {
	admins := strings.Join(c.admins, ",")
	return launch.Run(filepath.Join(c.bin, "synodctl"), "--admin="+admins, "lb", "policy", policy)
}
