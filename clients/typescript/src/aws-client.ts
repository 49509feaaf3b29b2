/** A client of AWS's SDK. It is described here, so that this package's types work without the SDK. */
export interface AwsClient {
  send(command: object, options?: object): Promise<unknown>;
}
