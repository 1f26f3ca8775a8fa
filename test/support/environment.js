import { setFlagsFromString } from 'node:v8';
import vm from 'node:vm';
import { TestEnvironment } from 'jest-environment-node';

// Each test file has its own copy of the code, and most end within a second. So only code that runs for long repays optimizing.
setFlagsFromString('--invocation-count-for-maglev=2000');
setFlagsFromString('--invocation-count-for-turbofan=50000');
setFlagsFromString('--invocation-count-for-osr=5000');

/**
 * Jest's environment for Node, with an ordinary global object. Jest's own is a proxy behind Node's interceptors, so every use of
 * `Math`, `Infinity` or `Buffer` leaves optimized code. Jest has no option for this.
 */
// oxlint-disable-next-line import/no-default-export -- as Jest requires
export default class Environment extends TestEnvironment {
  #timeoutMsMin;
  #sharesFleets;

  constructor(config, context) {
    const { createContext } = vm;
    vm.createContext = () => createContext(vm.constants.DONT_CONTEXTIFY);
    super(config, context);
    vm.createContext = createContext;
    acceptErrorsOfNode(this.global.Error);
    this.#timeoutMsMin = config.globalConfig.testTimeout;
    this.#sharesFleets = /\/test\/(fleet|released|migration\/(proof|steps|operators))\//.test(
      context.testPath,
    );
  }

  /** A timeout only ends a test that hangs. So a test or hook can ask for more time than `testTimeout`, but not for less. */
  handleTestEvent(event, state) {
    if (event.name === 'run_start' && this.#sharesFleets && state.testNamePattern) selectEarlierSteps(state);
    const timed = event.hook ?? event.test;
    if (timed !== undefined) timed.timeout = Math.max(timed.timeout ?? state.testTimeout, this.#timeoutMsMin);
  }
}

/** Node's own modules throw the `Error` of the outer context. In the program it is the only one, and libraries test for it. */
function acceptErrorsOfNode(InnerError) {
  const isInstance = Function.prototype[Symbol.hasInstance];
  Object.defineProperty(InnerError, Symbol.hasInstance, {
    value(error) {
      return isInstance.call(this, error) || (this === InnerError && error instanceof Error);
    },
  });
}

/** The tests below one `beforeAll` share its fleet, and are steps of one test. So `-t` runs a step after those before it. */
function selectEarlierSteps(state) {
  const titlesIn = (node, path) =>
    node.children.flatMap((child) =>
      child.type === 'test' ? [[...path, child.name].join(' ')] : titlesIn(child, [...path, child.name]),
    );
  const pattern = state.testNamePattern;
  const earlier = new Set();
  const visit = (block, path) => {
    if (block.hooks.some(({ type }) => type === 'beforeAll')) {
      const titles = titlesIn(block, path);
      const last = titles.findLastIndex((title) => pattern.test(title));
      for (const title of titles.slice(0, last + 1)) earlier.add(title);
    } else for (const child of block.children) if (child.type !== 'test') visit(child, [...path, child.name]);
  };
  visit(state.rootDescribeBlock, []);
  state.testNamePattern = { test: (title) => earlier.has(title) || pattern.test(title) };
}
