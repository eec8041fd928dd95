// Writes a key and reads it back.
#include <iostream>

#include "client.h"
#include "etcd/kv.grpc.pb.h"

int main(int argc, char** argv) {
  if (argc != 3) Fail("usage: put KEY VALUE");
  const auto kv = etcdserverpb::KV::NewStub(Connect());

  etcdserverpb::PutRequest put;
  put.set_key(argv[1]);
  put.set_value(argv[2]);
  etcdserverpb::PutResponse written;
  Check(kv->Put(NewContext().get(), put, &written));
  std::cout << "wrote revision " << written.header().revision() << "\n";

  // Reads are linearizable, so this read reflects the write, whichever node serves it.
  etcdserverpb::RangeRequest range;
  range.set_key(argv[1]);
  etcdserverpb::RangeResponse read;
  Check(kv->Range(NewContext().get(), range, &read));
  for (const auto& pair : read.kvs()) std::cout << pair.key() << " = " << pair.value() << "\n";
}
