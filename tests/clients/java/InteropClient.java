import io.grpc.testing.integration.TestServiceClient;

/** Runs grpc-java's interop client for each test case. Usage: InteropClient PORT CASE... */
public final class InteropClient {
  public static void main(String[] args) throws Exception {
    for (int i = 1; i < args.length; i++) {
      TestServiceClient.main(
          new String[] {
            "--server_host=127.0.0.1",
            "--server_port=" + args[0],
            "--use_tls=false",
            "--test_case=" + args[i]
          });
    }
  }
}
