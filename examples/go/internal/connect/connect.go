// Package connect creates a client for the cluster that etcdctl's environment variables select.
package connect

import (
	"cmp"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// Timeout limits the calls that are expected to return promptly.
const Timeout = 5 * time.Second

// FromEnv returns a client for ETCDCTL_ENDPOINTS. It uses TLS if ETCDCTL_CACERT is set.
func FromEnv() (*clientv3.Client, error) {
	config := clientv3.Config{
		Endpoints:   strings.Split(cmp.Or(os.Getenv("ETCDCTL_ENDPOINTS"), "127.0.0.1:2379"), ","),
		DialTimeout: Timeout,
		Logger:      zap.NewNop(), // Remove this line to log the cause of each failed attempt.
	}
	if caFile := os.Getenv("ETCDCTL_CACERT"); caFile != "" {
		tls, err := transport.TLSInfo{TrustedCAFile: caFile}.ClientConfig()
		if err != nil {
			return nil, err
		}
		config.TLS = tls
	}
	return clientv3.New(config)
}
